package server

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

// TestMain runs the tests with each of the two gRPC servers, and checks for goroutines that are
// left.
func TestMain(m *testing.M) { goleak.VerifyTestMain(overBoth{m}) }

type overBoth struct{ m *testing.M }

// fastGRPC says whether the servers in tests use package grpcserver for all gRPC.
var fastGRPC bool

// runOnce matches the costly tests whose subject is the same with both gRPC servers.
const runOnce = "^Test(AccessEnds|GHSA_6vch_q96h_7gc3|JSONWebTokens|LocalLeaves|SimpleTokenLivesAfterItsLastUse|" +
	"JSONMessageIsOneChunk|UnreadJSONMessages)$"

func (o overBoth) Run() int {
	for _, fastGRPC = range []bool{true, false} {
		if code := o.m.Run(); code != 0 {
			fmt.Printf("the failure was with fastGRPC %v\n", fastGRPC)
			return code
		}
		skip := flag.Lookup("test.skip").Value
		_ = skip.Set(strings.TrimPrefix(skip.String()+"|"+runOnce, "|")) // any string is valid
	}
	return 0
}

// grpcServerName returns the setting that fastGRPC stands for.
func grpcServerName() string {
	if fastGRPC {
		return "fast"
	}
	return "grpc-go"
}
