package rows

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"time"

	"google.golang.org/grpc"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/testkit/launch"
)

// A light client begins a put at every lightStep, whether or not the last one is answered.
const (
	lightStep    = 50 * time.Millisecond
	lightTimeout = 5 * time.Second
)

// lightCommand turns this program into a light client. Its arguments are a server's address and a duration.
const lightCommand = "light-client"

// lightPuts runs a light client, and returns the latencies of its puts and the first error. The client has a process of
// its own. In that of the flood, it would mostly wait for Go's scheduler, behind thousands of goroutines.
func lightPuts(ctx context.Context, v *launch.Member, lasting time.Duration) (waits []time.Duration, err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	var message bytes.Buffer
	client := exec.CommandContext(ctx, self, lightCommand, v.Client, lasting.String())
	client.Stderr = &message
	out, err := client.Output()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, bytes.TrimSpace(message.Bytes()))
	}
	undecoded := json.Unmarshal(out, &waits)
	return waits, cmp.Or(err, undecoded)
}

// runLightClient prints the latencies as JSON, also if a put has failed.
func runLightClient(args []string) error {
	if len(args) != 2 {
		return errors.New(lightCommand + " takes an address and a duration")
	}
	lasting, err := time.ParseDuration(args[1])
	if err != nil {
		return err
	}
	var v launch.Member
	v.Client = args[0]
	conn, err := v.Dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	waits := make([]time.Duration, lasting/lightStep)
	failures := make([]error, len(waits))
	var running sync.WaitGroup
	for i := range waits {
		running.Go(func() { waits[i], failures[i] = lightPut(context.Background(), conn) })
		time.Sleep(lightStep)
	}
	running.Wait()
	return errors.Join(json.NewEncoder(os.Stdout).Encode(waits), cmp.Or(failures...))
}

func lightPut(ctx context.Context, conn *grpc.ClientConn) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, lightTimeout)
	defer cancel()
	began := time.Now()
	_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("/light"), Value: []byte("v")})
	return time.Since(began), err
}
