package connect

import (
	"context"
	"net"
	"strings"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

// nameServer starts a DNS server for SRV records. Until the test ends, the process uses it as its
// resolver.
func nameServer(t *testing.T, records map[string][]dnsmessage.SRVResource) {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	before := net.DefaultResolver
	t.Cleanup(func() {
		net.DefaultResolver = before
		_ = conn.Close()
	})
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", conn.LocalAddr().String())
	}}
	go func() {
		b := make([]byte, 1500)
		for {
			n, from, err := conn.ReadFrom(b)
			if err != nil {
				return
			}
			var m dnsmessage.Message
			if m.Unpack(b[:n]) != nil || len(m.Questions) != 1 {
				continue
			}
			m.Response, m.RecursionAvailable, m.Additionals = true, true, nil
			q := m.Questions[0]
			found := records[strings.TrimSuffix(q.Name.String(), ".")]
			if found == nil {
				m.RCode = dnsmessage.RCodeNameError
			}
			for i := range found {
				m.Answers = append(m.Answers, dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: q.Name, Type: q.Type, Class: q.Class, TTL: 60}, Body: &found[i]})
			}
			if answer, err := m.Pack(); err == nil {
				_, _ = conn.WriteTo(answer, from)
			}
		}
	}()
}

// A record with the target "." is not an endpoint, because the domain does not offer the service.
func TestFromDNSNotOffered(t *testing.T) {
	none := []dnsmessage.SRVResource{{Target: dnsmessage.MustNewName(".")}}
	nameServer(t, map[string][]dnsmessage.SRVResource{
		"_etcd-client-ssl._tcp.example.test": none,
		"_etcd-client._tcp.example.test":     {{Target: dnsmessage.MustNewName("a.example.test."), Port: 2379}},
		"_etcd-client-ssl._tcp.none.test":    none,
		"_etcd-client._tcp.none.test":        none,
	})
	found, err := FromDNS("example.test", "")
	if err != nil || len(found.Endpoints) != 1 || found.Endpoints[0] != "http://a.example.test.:2379" || len(found.SRVs) != 1 {
		t.Errorf("%+v, %v", found, err)
	}
	if found, err := FromDNS("none.test", ""); err == nil || !strings.Contains(err.Error(), "offers no service to clients") {
		t.Errorf("no service at all: %+v, %v", found, err)
	}
}
