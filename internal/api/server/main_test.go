package server

import (
	"fmt"
	"testing"

	"go.uber.org/goleak"
)

// TestMain runs all tests with each of the two gRPC servers, and checks for goroutines that are
// left.
func TestMain(m *testing.M) { goleak.VerifyTestMain(overBoth{m}) }

type overBoth struct{ m *testing.M }

// fastGRPC says whether the servers in tests use package grpcserver for all gRPC.
var fastGRPC bool

func (o overBoth) Run() int {
	code := 0
	for _, fastGRPC = range []bool{true, false} {
		if code = max(code, o.m.Run()); code != 0 {
			fmt.Printf("the failure was with fastGRPC %v\n", fastGRPC)
			break
		}
	}
	return code
}

// grpcServerName returns the setting that fastGRPC stands for.
func grpcServerName() string {
	if fastGRPC {
		return "fast"
	}
	return "grpc-go"
}
