// Starts an image with Testcontainers for Go, prints its address, and removes it at the end of the input.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/testcontainers/testcontainers-go/modules/kafka"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	container := must(kafka.Run(ctx, os.Args[1], kafka.WithClusterID("test-cluster")))
	fmt.Println(must(container.Brokers(ctx))[0])
	must(io.ReadAll(os.Stdin))
	if err := container.Terminate(ctx); err != nil {
		log.Fatal(err)
	}
}
