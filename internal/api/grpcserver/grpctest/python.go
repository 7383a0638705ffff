package grpctest

import (
	_ "embed"
	"os/exec"
	"strconv"
	"strings"
	"testing"
)

//go:embed client.py
var clientOfC string

// python is Debian's interpreter, with its unmodified gRPC client.
const python = "/usr/bin/python3"

// python runs a client of gRPC's C core, which the clients in Python, Ruby, PHP and C++ share.
func (s Subject) python(t *testing.T) {
	if words, err := exec.Command(python, "-c", "import grpc").CombinedOutput(); err != nil {
		t.Skipf("this needs %s with the package grpc (Debian: apt install python3-grpcio): %v\n%s", python, err, words)
	}
	server := s.start(t, Settings{})
	client := exec.CommandContext(t.Context(), python, "-c", clientOfC, server.address, strconv.FormatBool(s.Reference))
	output, err := client.CombinedOutput()
	if err != nil || strings.TrimSpace(string(output)) != "served" {
		t.Errorf("%v\n%s", err, output)
	}
}
