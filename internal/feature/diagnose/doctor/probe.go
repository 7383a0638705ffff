package doctor

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
)

type address struct {
	endpoint      string
	network, host string // host with its port, or the path of a socket
	secure        bool
}

// parseEndpoint parses an endpoint as the client library does. Without a scheme, secure decides whether it uses TLS.
func parseEndpoint(endpoint string, secure bool) (address, error) {
	a := address{endpoint: endpoint, network: "tcp", host: endpoint, secure: secure}
	scheme, rest, found := strings.Cut(endpoint, "://")
	if !found {
		if path, isSocket := strings.CutPrefix(endpoint, "unix:"); isSocket {
			a.network, a.host = "unix", path
		}
		return a, nil
	}
	switch scheme {
	case "unix", "unixs":
		a.network, a.host, a.secure = "unix", rest, scheme == "unixs"
		return a, nil
	case "http", "https":
	default:
		return a, fmt.Errorf("the scheme %q is not http, https, unix or unixs", scheme)
	}
	u, err := url.Parse(endpoint)
	if err != nil {
		return a, fmt.Errorf("it is not a URL: %w", err)
	}
	a.host, a.secure = u.Host, scheme == "https"
	return a, nil
}

// Resolve returns an error if an endpoint is malformed, or its host name has no address.
func Resolve(endpoint string) error {
	a, err := parseEndpoint(endpoint, false)
	if err == nil && a.network == "tcp" {
		_, err = net.ResolveTCPAddr(a.network, a.host)
	}
	return err
}

func (a address) hostname() string {
	if host, _, err := net.SplitHostPort(a.host); err == nil {
		return host
	}
	return a.host
}

// isLoopback reports whether the address refers to the local machine on every machine.
func (a address) isLoopback() bool {
	if a.network == "unix" || a.hostname() == "localhost" {
		return true
	}
	ip := net.ParseIP(a.hostname())
	return ip.IsLoopback() || ip.IsUnspecified()
}

func (a address) dial(ctx context.Context) (net.Conn, error) {
	return (&net.Dialer{}).DialContext(ctx, a.network, a.host)
}

// maxBodyBytes limits how much of an HTTP answer is read. /metrics may have a few MiB.
const maxBodyBytes = 64 << 20

// get returns the answer to an HTTP request, and by how much the endpoint's clock is ahead of the local one, with a
// resolution of one second.
func (a address) get(ctx context.Context, c *tls.Config, timeout time.Duration, path string) (code int, body string, ahead time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	transport := &http.Transport{
		DialContext:     func(ctx context.Context, _, _ string) (net.Conn, error) { return a.dial(ctx) },
		TLSClientConfig: c.Clone(),
	}
	defer transport.CloseIdleConnections()
	scheme, host := "http://", a.host
	if a.network == "unix" {
		host = "localhost"
	}
	if a.secure {
		scheme = "https://"
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+host+path, nil)
	if err != nil {
		return 0, "", 0, err
	}
	answer, err := (&http.Client{Transport: transport}).Do(r)
	if err != nil {
		if u, ok := errors.AsType[*url.Error](err); ok {
			err = u.Err
		}
		return 0, "", 0, err
	}
	defer answer.Body.Close()
	if date, err := http.ParseTime(answer.Header.Get("Date")); err == nil {
		ahead = time.Until(date)
	}
	b, err := io.ReadAll(io.LimitReader(answer.Body, maxBodyBytes))
	return answer.StatusCode, string(b), ahead, err
}
