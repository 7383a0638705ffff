package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// credentials is the content of a credentials file.
type credentials struct {
	Connection struct {
		GRPC struct {
			Hosts []struct {
				Hostname string
				Port     json.Number
			}
			Authentication struct{ Username, Password string }
			Certificate    struct {
				PEM []byte `json:"certificate_base64"` // encoding/json decodes base64
			}
		}
	}
	Tenant struct{ Prefix string }
}

// readCredentials takes from the credentials file what the command line does not give.
func (o *options) readCredentials() error {
	file, err := os.Open(o.credentials)
	if err != nil {
		return err
	}
	defer file.Close()
	// Editors on Windows may add a byte-order mark, or save as UTF-16.
	text := transform.NewReader(io.LimitReader(file, 1<<20), unicode.BOMOverride(transform.Nop))
	var c credentials
	if err := json.NewDecoder(text).Decode(&c); err != nil {
		return err
	}
	grpc := c.Connection.GRPC
	if len(grpc.Hosts) == 0 {
		return errors.New("it lacks the field connection.grpc.hosts")
	}
	o.endpoint = cmp.Or(o.endpoint, grpc.Hosts[0].Hostname+":"+grpc.Hosts[0].Port.String())
	if o.user == "" {
		o.user, o.password = grpc.Authentication.Username, cmp.Or(o.password, grpc.Authentication.Password)
	}
	o.ca, o.prefix = grpc.Certificate.PEM, cmp.Or(o.prefix, c.Tenant.Prefix)
	return nil
}
