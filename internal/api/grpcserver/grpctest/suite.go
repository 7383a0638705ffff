// Package grpctest is a conformance suite for gRPC servers. It checks the requirements of RFC 9113
// and RFC 7541 for HTTP/2 frame by frame, the resistance to known attacks on HTTP/2, gRPC's public
// interop cases, and the details on which clients in other languages rely.
//
// The suite also runs against grpc-go's server, as a reference. That shows cases which demand too
// much.
package grpctest

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	testgrpc "google.golang.org/grpc/interop/grpc_testing"
)

// Server is a gRPC server: grpc-go's, or a replacement.
type Server interface {
	grpc.ServiceRegistrar
	Serve(net.Listener) error
	GracefulStop()
	Stop()
}

// Settings are the options that the cases need. They have the meaning of the corresponding options
// of grpc-go. A zero value means the server's default.
type Settings struct {
	MaxStreams          uint32 // per connection
	MaxReceiveBytes     int    // for one message
	MaxHeaderListBytes  uint32
	PingMinTime         time.Duration // least time between pings of a client
	PermitWithoutStream bool
	PingInterval        time.Duration // silence after which the server pings the client
	PingTimeout         time.Duration // then, silence after which it closes the connection
	HTTPHandler         http.Handler  // for requests that are not gRPC; grpc-go has none
}

// Subject is a server under test.
type Subject struct {
	New   func(Settings) Server
	Known map[string]string // accepted failures: the name of the case, and the reason
	// Reference is for grpc-go. Its server closes connections without the GOAWAY that RFC 9113
	// (section 5.4.1) asks for, so h2spec would wait for long. The attacks run against it only if
	// RPC_FLOOD is set.
	Reference bool
}

// Run runs all cases.
func Run(t *testing.T, s Subject) {
	for name := range s.Known {
		if !slices.Contains(names(), name) {
			t.Errorf("the list of known differences names a case that there is not: %s", name)
		}
	}
	t.Run("http2", s.http2)
	t.Run("grpc", s.semantics)
	t.Run("interop", s.interop)
	t.Run("attacks", s.attacks)
	t.Run("h2spec", s.h2spec)
	t.Run("python", s.python)
}

// names returns the names of all cases.
func names() (all []string) {
	for _, r := range rules {
		all = append(all, r.name)
	}
	for _, d := range details {
		all = append(all, d.name)
	}
	for _, d := range lifeDetails {
		all = append(all, d.name)
	}
	for _, i := range interopCases {
		all = append(all, i.name)
	}
	for _, a := range attacks {
		all = append(all, a.name)
	}
	return all
}

// check runs a case, and compares its result with the list of accepted failures.
func (s Subject) check(t *testing.T, name string, do func()) {
	failure := attempt(do)
	reason, known := s.Known[name]
	switch {
	case failure != nil && known:
		t.Logf("known: %s (%s)", reason, *failure)
	case failure != nil:
		t.Error(*failure)
	case known:
		t.Errorf("the list of known differences is wrong: the server does what it must (%s)", reason)
	}
}

// failure is the panic value of a failed case.
type failure string

func failf(format string, args ...any) { panic(failure(fmt.Sprintf(format, args...))) }

// must fails the case if err is not nil.
func must(err error) {
	if err != nil {
		failf("%v", err)
	}
}

// attempt runs do and returns its failure, or nil.
func attempt(do func()) (f *failure) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case failure:
			f = &r
		default:
			panic(r)
		}
	}()
	do()
	return nil
}

// running is a server under test.
type running struct {
	Server
	address string
	service *service
	silent  bool
	served  chan error // the result of Serve
}

// start starts a server with the test service. It stops at the end of the test.
func (s Subject) start(t testing.TB, settings Settings) *running {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &running{Server: s.New(settings), address: l.Addr().String(), service: newService(), silent: s.Reference, served: make(chan error, 1)}
	testgrpc.RegisterTestServiceServer(r, r.service)
	go func() { r.served <- r.Serve(l) }()
	t.Cleanup(func() {
		r.service.letGo()
		r.Stop()
	})
	return r
}
