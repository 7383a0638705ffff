package matrix

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/bench/load"
	"holdfast/bench/systems"
	"holdfast/internal/testkit/launch"
)

// Each client of the matrix puts and gets in turn, keeps the lease of the key lease/NAME alive, and watches the keys
// "busy" and "quiet". It repeats nothing that its library does not repeat. It prints lines with its name and a word:
//
//	ready           it has its lease and its watches
//	served, failed  a call has ended
//	lost            it has given up its lease
//	busy, quiet     the watch of that key has got the value "last"
//
// A client with one endpoint has the member with the fault, unless that is damaged. The proxies have all members.
const (
	callInterval = 500 * time.Millisecond
	callTimeout  = 5 * time.Second
	callBytes    = 3000 // more than one packet
	matrixTTL    = 10
)

var (
	watchedKeys   = []string{"busy", "quiet"}
	matrixClients = []string{"clientv3/all", "clientv3/one", "clientv3/nginx", "clientv3/grpc-proxy", "bare-stream",
		"python-etcd3", "python-etcd3/nginx", "python-etcd3/grpc-proxy", "etcd3gw", "npm-etcd3", "patroni"}
)

const (
	// apiserverClient creates objects and lists them, which needs its watches. It has no lease.
	apiserverClient = "kube-apiserver"
	// patroniKey is a key that Patroni watches.
	patroniKey  = "/service/matrix/initialize"
	python      = "/usr/bin/python3" // the one that has Debian's packages
	nodeModules = "../test/e2e/testdata/node/node_modules"
)

// nginxConfig needs the upstream servers and the address.
const nginxConfig = `daemon off; master_process off; pid nginx.pid; events {}
http {
	access_log off;
	upstream members { server %s; keepalive 16; }
	server { listen %s http2; client_body_timeout 1d; location / { grpc_pass grpc://members; grpc_read_timeout 1d; } }
}`

// startClients starts the proxies and all of matrixClients.
func (r *matrixRun) startClients(ctx context.Context, holdfast string) error {
	all, hit := r.endpoints(), r.hit
	address, err := launch.FreeAddress()
	config := filepath.Join(r.dir, "nginx.conf")
	if err := errors.Join(err, os.WriteFile(config, fmt.Appendf(nil, nginxConfig, strings.Join(all, "; server "), address), 0o600)); err != nil {
		return err
	}
	nginx, err := r.startProgram(ctx, "nginx", address, "nginx", "-p", r.dir, "-e", "stderr", "-c", config)
	if err != nil {
		return err
	}
	if address, err = launch.FreeAddress(); err != nil {
		return err
	}
	proxy, err := r.startProgram(ctx, "proxy", address, holdfast, "grpc-proxy", "start", "--endpoints="+strings.Join(all, ","), "--listen-addr="+address)
	if err != nil {
		return err
	}
	_, pythonErr := r.startProgram(ctx, clientsLog, "", python, "matrix/clients/clients.py", hit.Client, nginx.Client,
		proxy.Client)
	_, nodeErr := r.startProgram(ctx, clientsLog, "", "env", "NODE_PATH="+nodeModules, "node",
		"matrix/clients/clients.js", hit.Client)
	return errors.Join(pythonErr, nodeErr, r.startBareClient(ctx, "bare-stream", hit),
		r.startGoClient(ctx, "clientv3/all", all...), r.startGoClient(ctx, "clientv3/one", hit.Client),
		r.startGoClient(ctx, "clientv3/nginx", nginx.Client), r.startGoClient(ctx, "clientv3/grpc-proxy", proxy.Client))
}

// endpoints returns the addresses of all members.
func (r *matrixRun) endpoints() (all []string) {
	for _, v := range r.cluster.Members {
		all = append(all, v.Client)
	}
	return all
}

// startProgram starts a process in the cluster's network. If it has an address, it waits until that serves reads.
func (r *matrixRun) startProgram(ctx context.Context, name, address string, command ...string) (*launch.Member, error) {
	v := &launch.Member{Dir: filepath.Join(r.dir, name), Client: address, Network: r.cluster.Network}
	v.Server = launch.Server{Name: name, Command: func(*launch.Member) []string { return command }}
	r.programs = append(r.programs, v.Kill)
	err := v.Start()
	if err == nil && address != "" {
		err = v.Ready(ctx)
	}
	return v, err
}

// every calls f with a count at an interval, each time on a new goroutine, until ctx ends.
func every(ctx context.Context, interval time.Duration, f func(n int)) {
	for n, tick := 0, time.Tick(interval); ctx.Err() == nil; n++ {
		go f(n)
		<-tick
	}
}

// startCalls reports the client as ready, and makes its calls until ctx ends.
func startCalls(ctx context.Context, log io.Writer, name string, call func(ctx context.Context, write bool) error) {
	fmt.Fprintln(log, name, "ready")
	go every(ctx, callInterval, func(n int) {
		soon, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		if err := call(soon, n%2 == 0); err == nil {
			fmt.Fprintln(log, name, "served")
		} else if ctx.Err() == nil {
			fmt.Fprintln(log, name, "failed", err)
		}
	})
}

// putOrGet returns the call of a client in Go.
func putOrGet(kv clientv3.KV) func(context.Context, bool) error {
	return func(ctx context.Context, write bool) error {
		op := clientv3.OpGet("key")
		if write {
			op = clientv3.OpPut("key", string(load.Noise[:callBytes]))
		}
		_, err := kv.Do(ctx, op)
		return err
	}
}

func (r *matrixRun) saw(name string, events []*clientv3.Event) {
	for _, e := range events {
		if string(e.Kv.Value) == "last" {
			fmt.Fprintln(r.log, name, string(e.Kv.Key))
		}
	}
}

// connect returns a clientv3 that is closed when ctx ends.
func (r *matrixRun) connect(ctx context.Context, endpoints ...string) (*clientv3.Client, error) {
	config := r.cluster.ClientConfig()
	config.Endpoints = endpoints
	if r.user != "" {
		config.Username, config.Password, config.DialTimeout = r.user, matrixPassword, callTimeout
	}
	client, err := clientv3.New(config)
	if err == nil {
		context.AfterFunc(ctx, func() { _ = client.Close() })
	}
	return client, err
}

// startGoClient starts a clientv3. Each of its watches has a stream of its own.
func (r *matrixRun) startGoClient(ctx context.Context, name string, endpoints ...string) error {
	client, err := r.connect(ctx, endpoints...)
	if err != nil {
		return err
	}
	for _, key := range watchedKeys {
		responses := clientv3.NewWatcher(client).Watch(ctx, key)
		go func() {
			for response := range responses {
				r.saw(name, response.Events)
			}
		}()
	}
	if err := r.holdLeases(ctx, name, client); err != nil {
		return err
	}
	startCalls(ctx, r.log, name, putOrGet(client))
	return nil
}

// startBareClient starts a plain gRPC client that never opens a stream again, like the libraries for C++, Rust and .NET.
func (r *matrixRun) startBareClient(ctx context.Context, name string, member *launch.Member) error {
	conn, err := member.Dial()
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	lease, grantErr := r.grant(ctx, leasesOf(name)[0])
	watch, watchErr := pb.NewWatchClient(conn).Watch(ctx)
	renewals, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
	if err := errors.Join(grantErr, watchErr, err); err != nil {
		return err
	}
	for _, key := range watchedKeys {
		err = errors.Join(err, watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}}))
	}
	go func() {
		for response, err := watch.Recv(); err == nil; response, err = watch.Recv() {
			r.saw(name, response.Events)
		}
	}()
	go func() {
		for ; ctx.Err() == nil; time.Sleep(matrixTTL * time.Second / 3) {
			_ = renewals.Send(&pb.LeaseKeepAliveRequest{ID: int64(lease)}) // Recv has the error
			if _, err := renewals.Recv(); err != nil {
				fmt.Fprintln(r.log, name, "lost", err)
				return
			}
		}
	}()
	startCalls(ctx, r.log, name, putOrGet(clientv3.NewKVFromKVClient(pb.NewKVClient(conn), nil)))
	return err
}

// startAPIServer starts a kube-apiserver with one endpoint, as kubeadm does.
func (r *matrixRun) startAPIServer(ctx context.Context, member *launch.Member) error {
	program, err := systems.FindAPIServer()
	if err != nil {
		return fmt.Errorf("scripts/needs.sh kubernetes installs kube-apiserver: %w", err)
	}
	identity, err := launch.NewTLS(r.dir)
	if err != nil {
		return err
	}
	a, err := systems.NewAPIServer(program, r.dir, identity, member)
	if err != nil {
		return err
	}
	r.programs = append(r.programs, a.Kill)
	if _, err := a.Start(ctx); err != nil {
		return err
	}
	const path = "/api/v1/namespaces/kube-system/configmaps"
	startCalls(ctx, r.log, apiserverClient, func(ctx context.Context, write bool) error {
		if write {
			return a.Call(ctx, http.MethodPost, path, `{"metadata":{"generateName":"matrix-"}}`)
		}
		return a.Call(ctx, http.MethodGet, path+"?labelSelector=absent", "")
	})
	return nil
}
