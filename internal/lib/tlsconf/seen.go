package tlsconf

import (
	"crypto/tls"
	"crypto/x509"
	"maps"
	"slices"
	"time"
)

const (
	// rememberFor is how long a client counts after its last connection. It covers jobs that run once a day.
	rememberFor = 25 * time.Hour
	// maxRemembered limits the number of remembered clients. Those with open connections always count.
	maxRemembered = 1024
	// shortLife is the lifetime up to which the end of a certificate is no news, because a program renews it.
	shortLife = 15 * 24 * time.Hour
)

// sighting is the last connection of a client.
type sighting struct {
	chain []*x509.Certificate
	at    time.Time
}

// clientName returns a name for the owner of a certificate, for operators.
func clientName(chain []*x509.Certificate) string {
	switch c := chain[0]; {
	case FromSecret(chain):
		return issuedTo(c)
	case len(c.URIs) > 0:
		return c.URIs[0].String()
	case c.Subject.CommonName != "":
		return c.Subject.CommonName
	default:
		return c.Subject.String()
	}
}

// filedChain returns the verified chain of a connection, or nil for none and for a command that has the secret.
func filedChain(conn *tls.Conn) []*x509.Certificate {
	chains := conn.ConnectionState().VerifiedChains
	if len(chains) == 0 || FromSecret(chains[0]) && chains[0][0].NotAfter.Equal(always.until) {
		return nil
	}
	return chains[0]
}

// remember records the certificate of a new connection in place of its owner's last one. The caller holds the lock.
func (o *openConnections) remember(chain []*x509.Certificate) {
	if chain == nil {
		return
	}
	name := clientName(chain)
	if _, known := o.seen[name]; known || len(o.seen) < maxRemembered {
		o.seen[name] = sighting{chain, time.Now()}
	}
}

// Clients describes the certificates of the open connections, and the last one of each client of the last day.
type Clients struct {
	// FirstEnd is the earliest end of a certificate that is not short-lived, and FirstName its owner. It may be zero.
	FirstEnd  time.Time
	FirstName string
	// Old are the sorted names of those whose certificates are from the old one of two secrets.
	Old []string
}

// Clients looks at the certificates of open connections and of recent clients. It returns the first to expire, leaving
// out short-lived ones, and who still uses the old secret during a rotation. Revoked certificates do not count.
func (b *Builder) Clients() (c Clients) {
	var chains [][]*x509.Certificate
	for _, conn := range b.open.list() {
		chains = append(chains, filedChain(conn))
	}
	b.open.Lock()
	maps.DeleteFunc(b.open.seen, func(_ string, s sighting) bool { return time.Since(s.at) > rememberFor })
	for _, s := range b.open.seen {
		chains = append(chains, s.chain)
	}
	b.open.Unlock()
	m := b.current()
	for _, chain := range chains {
		if one := [][]*x509.Certificate{chain}; chain == nil || m.checkRevoked(clientSide, chain[:1], one) != nil || m.dropped(one) {
			continue
		}
		leaf := chain[0]
		if leaf.NotAfter.Sub(leaf.NotBefore) > shortLife && (c.FirstEnd.IsZero() || leaf.NotAfter.Before(c.FirstEnd)) {
			c.FirstEnd, c.FirstName = leaf.NotAfter, clientName(chain)
		}
		if m.oldRoot != nil && m.oldRoot.Equal(chain[len(chain)-1]) {
			c.Old = append(c.Old, clientName(chain))
		}
	}
	slices.Sort(c.Old)
	c.Old = slices.Compact(c.Old)
	return c
}
