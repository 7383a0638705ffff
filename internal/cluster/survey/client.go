package survey

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"holdfast/internal/config"
	"holdfast/internal/lib/ident"
)

// Network reaches the members at their peer URLs.
type Network interface {
	Status(ctx context.Context, url string) (Status, error)
	Join(ctx context.Context, url string, r Request) (Admission, error)
}

// Request is a newcomer's request for admission.
type Request struct {
	Name string `json:"name"`
	URL  string `json:"peerURL"`
	// MachineMin and MachineMax are the versions of the state machine that the newcomer supports.
	MachineMin uint32 `json:"machineMin"`
	MachineMax uint32 `json:"machineMax"`
	// Attempt is a random number for one start. If an answer is lost, the same request gets the same id again.
	Attempt ID `json:"attempt"`
	// Observer counts like a mark in the leader's list.
	Observer bool `json:"observer,omitempty"`
}

// Admission has the ids with which a newcomer joins.
type Admission struct {
	Cluster ID `json:"cluster"`
	Member  ID `json:"member"`
	ident.Lineage
}

const (
	// AdmitTimeout is how long the leader may take to decide about a newcomer.
	AdmitTimeout = 8 * time.Second
	// maxResponseBytes limits how much of an answer is read.
	maxResponseBytes = 4 << 20
)

// Client is the Network of real peer ports. Its errors are short, because they are shown for each member.
type Client struct {
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	TLS  func(host string) *tls.Config // nil without certificates
}

// errDistrust accompanies the error of a peer that runs, although it tells nothing.
var errDistrust = errors.New("all members need the same secret or CA")

// isDistrust reports whether one side of a connection has rejected the other's certificate.
func isDistrust(err error) bool {
	_, rejects := errors.AsType[*tls.CertificateVerificationError](err)
	alert, isNetwork := errors.AsType[*net.OpError](err)
	return rejects || isNetwork && alert.Op == "remote error" && strings.Contains(alert.Error(), "certificate")
}

var errNoPage = errors.New("it answers 404; is it the peer URL of a Holdfast member?")

// Status asks the member at a peer URL who it is (/peers) and which members it knows (/members). etcd and the releases
// before 0.3.0 have only /members. A member that is starting has only /peers, and gives no member id there.
func (c Client) Status(ctx context.Context, url string) (s Status, err error) {
	if _, err := c.request(ctx, url, "/peers", nil, &s); err != errNoPage && (err != nil || s.Member == 0) {
		return s, err
	}
	var body json.RawMessage
	header, err := c.request(ctx, url, "/members", nil, &body)
	if err != nil {
		return Status{}, err
	}
	if s.Etcd = bytes.HasPrefix(body, []byte("[")); s.Etcd { // etcd sends a bare list
		return s, s.Cluster.UnmarshalText([]byte(header.Get("X-Etcd-Cluster-ID")))
	}
	var page MembersPage
	err = json.Unmarshal(body, &page)
	s.Cluster, s.Members, s.Removed = page.Cluster, page.Members, page.Removed
	if i := slices.IndexFunc(s.Members, func(m Member) bool { return slices.Contains(m.PeerURLs, url) }); i >= 0 && s.Member == 0 {
		s.Member = s.Members[i].ID
	}
	return s, err
}

// Join implements Network.
func (c Client) Join(ctx context.Context, url string, r Request) (a Admission, err error) {
	ctx, cancel := context.WithTimeout(ctx, AdmitTimeout)
	defer cancel()
	body, err := json.Marshal(r)
	if err == nil {
		_, err = c.request(ctx, url, "/join", body, &a)
	}
	if err == nil && (a.Cluster == 0 || a.Member == 0) {
		err = errors.New("its answer has no ids")
	}
	return a, err
}

// request sends an HTTP request to a peer URL and decodes the answer. With content it is a POST.
func (c Client) request(ctx context.Context, peerURL, path string, content []byte, answer any) (http.Header, error) {
	u, err := url.Parse(peerURL)
	if err != nil {
		return nil, err
	}
	network, address, method := "tcp", u.Host, http.MethodGet
	target := url.URL{Scheme: "http", Host: u.Host, Path: path}
	if strings.HasPrefix(u.Scheme, "unix") {
		network, address, target.Host = "unix", u.Host+u.Path, "localhost"
	}
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(context.Context, string, string) (net.Conn, error) { return c.Dial(ctx, network, address) },
	}
	if config.IsSecure(*u) {
		if c.TLS == nil {
			return nil, errors.New("it speaks TLS, and there is no certificate for it: set --peer-cert-file and --peer-key-file, or --peer-auto-tls")
		}
		target.Scheme, transport.TLSClientConfig = "https", c.TLS(u.Hostname())
	}
	if content != nil {
		method = http.MethodPost
	}
	r, err := http.NewRequestWithContext(ctx, method, target.String(), bytes.NewReader(content))
	if err != nil {
		return nil, err
	}
	response, err := transport.RoundTrip(r)
	if err != nil && content == nil && ctx.Err() == nil {
		// A member closes its connections when it ends its own survey. That is no silence: it answers the next one.
		response, err = transport.RoundTrip(r)
	}
	if isDistrust(err) {
		return nil, fmt.Errorf("%w; %w", err, errDistrust)
	} else if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(http.MaxBytesReader(nil, response.Body, maxResponseBytes))
	switch {
	case err != nil:
		return nil, err
	case response.StatusCode == http.StatusNotFound:
		return nil, errNoPage
	case response.StatusCode != http.StatusOK:
		return nil, errors.New(strings.TrimSpace(strings.ToValidUTF8(string(body[:min(len(body), 400)]), "")))
	}
	return response.Header, json.Unmarshal(body, answer)
}
