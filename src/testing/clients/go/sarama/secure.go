package main

import (
	"crypto/tls"
	"crypto/x509"
	"os"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

// login is the client's side of SCRAM-SHA-256, which sarama leaves to others.
type login struct{ *scram.ClientConversation }

func (l *login) Begin(user, password, authorization string) error {
	client, err := scram.SHA256.NewClient(user, password, authorization)
	if err != nil {
		return err
	}
	l.ClientConversation = client.NewConversation()
	return nil
}

// secure gives a client the settings with which it reaches a secure broker, if the environment has them: SECURE_USER,
// SECURE_PASSWORD, and SECURE_CA, a file with the authority of the broker's certificate.
func secure(c *sarama.Config) {
	user, ok := os.LookupEnv("SECURE_USER")
	if !ok {
		return
	}
	authority, err := os.ReadFile(os.Getenv("SECURE_CA"))
	must(err)
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(authority)
	c.Net.TLS.Enable = true
	c.Net.TLS.Config = &tls.Config{RootCAs: trusted}
	c.Net.SASL.Enable = true
	c.Net.SASL.Mechanism = sarama.SASLTypeSCRAMSHA256
	c.Net.SASL.User, c.Net.SASL.Password = user, os.Getenv("SECURE_PASSWORD")
	c.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &login{} }
}
