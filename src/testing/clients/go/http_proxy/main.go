// Streams records to a URL of version 3 with Go's HTTP client, which reads the reports while it is still sending.
//
//	go run ./http_proxy URL COUNT
package main

import (
	"encoding/json"
	"io"
	"log"
	"net/http"
	"os"
	"strconv"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	count, err := strconv.Atoi(os.Args[2])
	check(err)
	body, writer := io.Pipe()
	go func() {
		encoder := json.NewEncoder(writer)
		for n := range count {
			check(encoder.Encode(map[string]any{"value": map[string]any{"type": "BINARY", "data": []byte(strconv.Itoa(n))}}))
		}
		check(writer.Close())
	}()
	response, err := http.Post(os.Args[1], "application/json", body)
	check(err)
	decoder := json.NewDecoder(response.Body)
	for n := range count {
		var report struct {
			ErrorCode int `json:"error_code"`
			Offset    int
			Message   string
		}
		check(decoder.Decode(&report))
		if report.ErrorCode != 200 || report.Offset != n {
			log.Fatalf("record %d: %+v", n, report)
		}
	}
}
