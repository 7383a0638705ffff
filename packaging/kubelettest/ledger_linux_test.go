package kubelettest

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// marker is in every value that the ledger writes.
const marker = "a value of the ledger"

// ledger writes a new key to a ready member all the time, and remembers which writes were acknowledged.
type ledger struct {
	node   *node
	client *http.Client

	mu       sync.Mutex // held during a write
	written  int
	acked    []int
	revision int64
	paused   bool
}

// newClient returns a client that trusts and shows what a Secret has when it connects.
func (n *node) newClient(secret string) *http.Client {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		s, err := n.api.Secrets(n.namespace).Get(ctx, secret, metav1.GetOptions{})
		if err != nil {
			return nil, err
		}
		config := &tls.Config{ServerName: "holdfast", RootCAs: x509.NewCertPool()}
		if s.Data["tls.crt"] != nil {
			own, err := tls.X509KeyPair(s.Data["tls.crt"], s.Data["tls.key"])
			if err != nil {
				return nil, err
			}
			// It is shown even if the server names other authorities.
			config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil }
		}
		config.RootCAs.AppendCertsFromPEM(s.Data["ca.crt"])
		return (&tls.Dialer{Config: config}).DialContext(ctx, network, address)
	}
	return &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DialTLSContext: dial}}
}

// call calls the JSON API of a member.
func call(client *http.Client, p *pod, path string, request, answer any) error {
	scheme := "http"
	if slices.Contains(p.Spec.Containers[0].Args, "--listen-client-urls=https://0.0.0.0:2379") {
		scheme = "https"
	}
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	response, err := client.Post(fmt.Sprintf("%s://%s:2379/v3/%s", scheme, p.address, path), "application/json", bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil || response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s of %s: %s %s, %v", path, p.Name, response.Status, body, err)
	}
	return json.Unmarshal(body, answer)
}

type keyValue struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value"`
}

func entry(number int) keyValue {
	return keyValue{fmt.Appendf(nil, "ledger/%d", number), fmt.Appendf(nil, "%s: %d", marker, number)}
}

func (l *ledger) run(ctx context.Context) {
	for ctx.Err() == nil {
		l.write()
		time.Sleep(200 * time.Millisecond)
	}
}

// write writes one key. A revision that does not rise shows a member of another cluster, such as an empty one.
func (l *ledger) write() {
	ready := l.node.members(isReady)
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(ready) == 0 || l.paused {
		return
	}
	l.written++
	var answer struct {
		Header struct {
			Revision int64 `json:",string"`
		}
	}
	p := ready[l.written%len(ready)]
	if call(l.client, p, "kv/put", entry(l.written), &answer) != nil {
		return
	}
	if answer.Header.Revision <= l.revision {
		l.node.t.Errorf("%s has given a write the revision %d, after another had %d", p.Name, answer.Header.Revision, l.revision)
	}
	l.acked, l.revision = append(l.acked, l.written), answer.Header.Revision
}

// count returns the number of acknowledged writes.
func (l *ledger) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.acked)
}

// pause stops or continues the writes.
func (l *ledger) pause(paused bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.paused = paused
}

// compare reads the keys of a member. It fails the test if one is missing, and returns an error if the member does not answer.
func (l *ledger) compare(p *pod) error {
	l.mu.Lock()
	acked := slices.Clone(l.acked)
	l.mu.Unlock()
	var answer struct{ KVs []keyValue }
	if err := call(l.client, p, "kv/range", map[string][]byte{"key": []byte("ledger/"), "range_end": []byte("ledger0")}, &answer); err != nil {
		return err
	}
	stored := map[string][]byte{}
	for _, kv := range answer.KVs {
		stored[string(kv.Key)] = kv.Value
	}
	var lost []string
	for _, number := range acked {
		if e := entry(number); !bytes.Equal(stored[string(e.Key)], e.Value) {
			lost = append(lost, string(e.Key))
		}
	}
	if len(lost) > 0 {
		l.node.t.Errorf("%s lacks %d of %d acknowledged writes: %.200s", p.Name, len(lost), len(acked), strings.Join(lost, " "))
	}
	return nil
}
