package main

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
	"syscall"
	"time"
)

// A kubeAPIServer is a real kube-apiserver on a cluster. Its clients log in with the cluster's certificate.
type kubeAPIServer struct {
	*server
	client *http.Client
}

// findAPIServer returns the path of kube-apiserver: in KUBERNETES, where scripts/kubernetes.sh installs it, or on the PATH.
func findAPIServer() (string, error) {
	if path, err := exec.LookPath(filepath.Join(cmp.Or(os.Getenv("KUBERNETES"), "../bin/kubernetes/bin"), "kube-apiserver")); err == nil {
		return filepath.Abs(path)
	}
	return exec.LookPath("kube-apiserver")
}

// newKubeAPIServer does not start it yet. It has its defaults, except for admission that needs controllers.
func (t *trial) newKubeAPIServer(program string, c *cluster) (*kubeAPIServer, error) {
	var endpoints []string
	for _, v := range c.members {
		endpoints = append(endpoints, v.url())
	}
	i := t.identity
	v, err := locate(system{name: "kube-apiserver", command: func(p place) []string {
		_, port, _ := net.SplitHostPort(p.client)
		return []string{program, "--etcd-servers=" + strings.Join(endpoints, ","), "--etcd-cafile=" + i.certificate, "--etcd-certfile=" + i.certificate, "--etcd-keyfile=" + i.key,
			"--bind-address=127.0.0.1", "--secure-port=" + port, "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.1.0.0/16",
			"--tls-cert-file=" + i.certificate, "--tls-private-key-file=" + i.key, "--client-ca-file=" + i.certificate, "--disable-admission-plugins=ServiceAccount",
			"--service-account-issuer=bench", "--service-account-key-file=" + i.certificate, "--service-account-signing-key-file=" + i.key}
	}}, filepath.Join(t.dir, "kube-apiserver"), "")
	if err != nil {
		return nil, err
	}
	v.identity = i
	return &kubeAPIServer{v, &http.Client{Transport: &http.Transport{TLSClientConfig: i.client.Clone(), ForceAttemptHTTP2: true}}}, nil
}

// start starts it, and returns the time until it is ready and lists pods from its cache.
func (a *kubeAPIServer) start(ctx context.Context) (time.Duration, error) {
	began := time.Now()
	if err := a.exec(); err != nil {
		return 0, err
	}
	for {
		err := a.call(ctx, http.MethodGet, "/readyz", "")
		if err == nil {
			err = a.call(ctx, http.MethodGet, "/api/v1/pods?resourceVersion=0&labelSelector=absent", "")
		}
		if err == nil {
			return time.Since(began), nil
		}
		select {
		case <-a.ended:
			return 0, fmt.Errorf("kube-apiserver has ended (%w):\n%s", a.exit, a.logTail())
		case <-time.After(50 * time.Millisecond):
		}
		if ctx.Err() != nil || time.Since(began) > startTimeout {
			return 0, fmt.Errorf("kube-apiserver is not ready: %w\n%s", err, a.logTail())
		}
	}
}

func (a *kubeAPIServer) kill() {
	if a.process != nil {
		_ = a.stop(syscall.SIGKILL)
	}
	a.client.CloseIdleConnections()
}

// call sends a request with a body in JSON. Any status but success is an error.
func (a *kubeAPIServer) call(ctx context.Context, method, path, body string) error {
	r, err := http.NewRequestWithContext(ctx, method, a.url()+path, strings.NewReader(body))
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
