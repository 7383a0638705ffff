package systems

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"holdfast/bench/load"
	"holdfast/internal/testkit/launch"
)

// A APIServer is a real kube-apiserver on a cluster. Its clients log in with the cluster's certificate.
type APIServer struct {
	process *launch.Member
	client  *http.Client
}

// FindAPIServer returns the path of kube-apiserver: in KUBERNETES, where scripts/needs.sh installs it,
// or on the PATH.
func FindAPIServer() (string, error) {
	if path, err := exec.LookPath(filepath.Join(cmp.Or(os.Getenv("KUBERNETES"), "../bin/kubernetes/bin"), "kube-apiserver")); err == nil {
		return filepath.Abs(path)
	}
	return exec.LookPath("kube-apiserver")
}

// NewAPIServer does not start it yet. It has its defaults, except for admission that needs controllers.
func NewAPIServer(program, dir string, i *launch.TLS, members ...*launch.Member) (*APIServer, error) {
	var endpoints []string
	for _, v := range members {
		endpoints = append(endpoints, v.ClientURL())
	}
	command := func(m *launch.Member) []string {
		_, port, _ := net.SplitHostPort(m.Client)
		return []string{program, "--etcd-servers=" + strings.Join(endpoints, ","),
			"--etcd-cafile=" + i.CertFile, "--etcd-certfile=" + i.CertFile, "--etcd-keyfile=" + i.KeyFile,
			"--bind-address=127.0.0.1", "--secure-port=" + port, "--advertise-address=127.0.0.1",
			"--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.1.0.0/16",
			"--tls-cert-file=" + i.CertFile, "--tls-private-key-file=" + i.KeyFile, "--client-ca-file=" + i.CertFile,
			"--disable-admission-plugins=ServiceAccount", "--service-account-issuer=bench",
			"--service-account-key-file=" + i.CertFile, "--service-account-signing-key-file=" + i.KeyFile}
	}
	const name = "kube-apiserver"
	v, err := launch.NewMember(launch.Server{Name: name, Command: command}, filepath.Join(dir, name))
	if err != nil {
		return nil, err
	}
	v.TLS, v.Network = i, members[0].Network
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return v.Network.Dial(ctx, address) }
	transport := &http.Transport{DialContext: dial, TLSClientConfig: i.Client.Clone(), ForceAttemptHTTP2: true}
	return &APIServer{v, &http.Client{Transport: transport}}, nil
}

// Start starts it, and returns the time until it is ready and lists pods from its cache.
func (a *APIServer) Start(ctx context.Context) (time.Duration, error) {
	began := time.Now()
	if err := a.process.Start(); err != nil {
		return 0, err
	}
	for {
		err := a.Call(ctx, http.MethodGet, "/readyz", "")
		if err == nil {
			err = a.Call(ctx, http.MethodGet, "/api/v1/pods?resourceVersion=0&labelSelector=absent", "")
		}
		if err == nil {
			return time.Since(began), nil
		}
		select {
		case <-a.process.Done():
			return 0, fmt.Errorf("kube-apiserver has ended (%w):\n%s", a.process.Wait(), a.process.LogTail())
		case <-time.After(50 * time.Millisecond):
		}
		if ctx.Err() != nil || time.Since(began) > load.StartTimeout {
			return 0, fmt.Errorf("kube-apiserver is not ready: %w\n%s", err, a.process.LogTail())
		}
	}
}

// Kill ends it, if it runs.
func (a *APIServer) Kill() {
	a.process.Kill()
	a.client.CloseIdleConnections()
}

// Call sends a request with a body in JSON. Any status but success is an error.
func (a *APIServer) Call(ctx context.Context, method, path, body string) error {
	r, err := http.NewRequestWithContext(ctx, method, a.process.ClientURL()+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Accept", "application/vnd.kubernetes.protobuf, */*")
	r.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		r.Header.Set("Content-Type", "application/merge-patch+json")
	}
	answer, err := a.client.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	content, err := io.ReadAll(answer.Body)
	if err == nil && answer.StatusCode >= 300 {
		err = fmt.Errorf("%s %s: %s: %.500q", method, path, answer.Status, content)
	}
	return err
}
