package parity

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

// A System is one of the two compared servers: a single member with its own data directory.
type System interface {
	// Name returns a name for reports.
	Name() string
	// Conn returns the connection to the running server. Restart replaces it.
	Conn() *grpc.ClientConn
	// Restart ends the server, starts it again with the same data, and waits until it answers.
	Restart(how Restart) error
	// Close ends the server and releases its resources, except the data directory.
	Close() error
	// Diagnosis returns the end of the server's log for failure reports.
	Diagnosis() string
}

// Restart is the way in which a server is ended before a restart.
type Restart int

// The ways to end a server. An embedded etcd cannot be killed without the test, so it always stops
// gracefully. The comparison shows that a kill of Holdfast loses nothing.
const (
	Clean Restart = iota // with SIGTERM, like an operator
	Kill                 // with SIGKILL
)

func (r Restart) String() string { return [...]string{"clean restart", "kill -9 and restart"}[r] }

// Settings are the flags that both servers get.
type Settings struct {
	QuotaBytes   int64  // --quota-backend-bytes
	AuthToken    string // --auth-token; empty means simple
	TokenSeconds int    // --auth-token-ttl; 0 means tokenSeconds
}

func (s Settings) authToken() string { return cmp.Or(s.AuthToken, "simple") }
func (s Settings) tokenTTL() int     { return cmp.Or(s.TokenSeconds, tokenSeconds) }

// DefaultSettings are the settings of all runs that do not test a limit.
var DefaultSettings = Settings{QuotaBytes: 2 << 30}

// Both servers have these settings: fast elections, which allow a TTL of one second, cheap password
// hashes, and tokens that outlive a run.
const (
	tickMilliseconds     = 10
	electionMilliseconds = 100
	bcryptCost           = 4
	tokenSeconds         = 1_000_000
)

// maxAnswerBytes is the maximal size of an answer. It is larger than any answer in a run.
const maxAnswerBytes = 64 << 20

// windowBytes is the window of flow control. Without a static one, gRPC sends a ping with nearly every message.
const windowBytes = 1 << 20

func dial(address string, interceptors ...grpc.DialOption) (*grpc.ClientConn, error) {
	options := append([]grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxAnswerBytes), grpc.MaxCallSendMsgSize(maxAnswerBytes)),
		grpc.WithStaticStreamWindowSize(windowBytes), grpc.WithStaticConnWindowSize(windowBytes),
	}, interceptors...)
	return grpc.NewClient("passthrough:///"+address, options...)
}

// waitServing waits until the server answers Status with a storage version. etcd determines the
// version shortly after it starts to serve. Until then, its answers differ from those of a running
// member.
func waitServing(conn *grpc.ClientConn, within time.Duration, ended <-chan struct{}) error {
	deadline := time.Now().Add(within)
	for {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		version, err := storageVersion(ctx, conn)
		cancel()
		// With authentication enabled, this error shows that the member is running.
		if (err == nil && version != "") || status.Convert(err).Message() == userEmpty {
			return nil
		}
		if err == nil {
			err = fmt.Errorf("Status.storageVersion is still empty")
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("not serving after %v: %w", within, err)
		}
		select {
		case <-ended:
			return fmt.Errorf("the server ended while starting: %w", err)
		case <-time.After(10 * time.Millisecond):
		}
	}
}
