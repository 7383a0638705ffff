package sim

import (
	"context"
	"errors"
	"maps"
	"net/url"
	"sync"
	"time"

	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/transport"
	"holdfast/internal/config"
	"holdfast/internal/daemon/wiring"
	"holdfast/internal/lib/ident"
)

// In a world with Options.Mistakes, hosts may run with directories of other clusters and other foundings. So members
// exchange hellos as package transport does (transport.P8), and only those that have accepted each other are connected.

// mistake is what is wrong with a host's start.
type mistake int

const (
	noMistake       mistake = iota
	wrongDirectory          // the usual settings, with a directory that is not the member's
	withForce               // --force-new-cluster
	withoutSettings         // a cluster of one at localhost
	restoring               // the same, but the directory is only made, as a restore does
	otherMachine            // another environment with the same secret and host names; nobody can dial it
)

var errRestored = errors.New("the directory is restored")

// followMistake changes the settings of a life for the mistake of its host. It reports whether the life has no list.
func (l *life) followMistake(c *config.Config, o *wiring.Options) (unlisted bool) {
	l.host.listing.Lock()
	m := l.host.listing.mistake
	l.host.listing.Unlock()
	c.ForceNewCluster = m == withForce
	if m == restoring {
		o.Transport = func(wiring.Identity) (node.Transport, error) { return nil, errRestored }
	}
	if m == withoutSettings || m == restoring {
		c.InitialAdvertisePeerURLs = []url.URL{{Scheme: "http", Host: "localhost:2380"}}
		c.InitialCluster, o.Bootstrap = []config.InitialMember{{Name: c.Name, PeerURLs: c.InitialAdvertisePeerURLs}}, nil
	}
	return m >= withoutSettings
}

// contacts are the directories of the members that a life has met.
type contacts struct {
	id wiring.Identity
	sync.Mutex
	known, saved map[ident.MemberID]uint64 // saved is the part of known that is durable
}

func (c *contacts) meet(other *contacts) {
	c.Lock()
	defer c.Unlock()
	c.known[other.id.Member] = other.id.Incarnation
}

// knowsAnother reports whether c knows the member of other by another directory.
func (c *contacts) knowsAnother(other *contacts) bool {
	c.Lock()
	defer c.Unlock()
	known := c.known[other.id.Member]
	return known != 0 && known != other.id.Incarnation
}

// accepts reports whether a life exchanges messages with another one.
func (l *life) accepts(other *life) bool {
	own, theirs := l.contacts.Load(), other.contacts.Load()
	if own == nil || theirs == nil {
		return true
	}
	own.Lock()
	defer own.Unlock()
	sameHistory := own.id.Cluster == theirs.id.Cluster && own.id.Lineage.Last() == theirs.id.Lineage.Last()
	return sameHistory && own.saved[theirs.id.Member] == theirs.id.Incarnation
}

// beginContacts makes a life dial its peers until it ends, and keep the file INCARNATIONS.
func (l *life) beginContacts(id wiring.Identity) error {
	c := &contacts{id: id, known: map[ident.MemberID]uint64{}}
	maps.Copy(c.known, id.Incarnations)
	l.contacts.Store(c)
	publish := func(saved map[ident.MemberID]uint64) {
		c.Lock()
		c.saved = saved
		c.Unlock()
		l.host.listing.Lock()
		l.host.listing.met = saved
		l.host.listing.Unlock()
	}
	publish(id.Incarnations)
	if l.host.w.o.Recoveries {
		l.work(l.watchForOtherClusters)
	}
	l.work(func(context.Context) {
		for !l.listens() && l.sleep(5*time.Millisecond) {
		}
		for ok := l.listens(); ok; ok = l.sleep(200 * time.Millisecond) {
			for _, m := range l.handler().Replica.Machine().Members() {
				l.greet(m.ID, l.host.w.hostAt(m.PeerURLs[0]))
			}
			c.Lock()
			known, saved := maps.Clone(c.known), len(c.saved)
			c.Unlock()
			if len(known) > saved && id.SaveIncarnations(known) == nil && !l.over() {
				publish(known)
			}
		}
	})
	return nil
}

// greet exchanges hellos with the member that a life expects at a host.
func (l *life) greet(id ident.MemberID, h *host) {
	w := l.host.w
	if h == nil || h == l.host {
		return
	}
	w.net.mu.Lock()
	to, cut := h.life, w.net.link(l.host, h).cut || w.net.link(h, l.host).cut
	w.net.mu.Unlock()
	if cut || !to.listens() {
		return
	}
	own, theirs := l.contacts.Load(), to.contacts.Load()
	if theirs.id.Cluster == own.id.Cluster && theirs.id.Lineage.Last() != own.id.Lineage.Last() {
		l.askOtherHistory(h)
		to.askOtherHistory(l.host)
		return
	}
	if theirs.id.Cluster != own.id.Cluster || theirs.id.Member != id || id == own.id.Member {
		return
	}
	removed, lost, peerLost := to.port.rejects(own.id.Member), theirs.knowsAnother(own), own.knowsAnother(theirs)
	switch {
	case peerLost && (lost || removed) && !w.o.OldRules:
		w.count("refused connections between foundings")
	case removed:
		l.port.refuse(id, transport.ErrRemoved)
	case peerLost:
		to.port.refuse(own.id.Member, transport.ErrDataLost)
	case lost:
		l.port.refuse(id, transport.ErrDataLost)
	default:
		own.meet(theirs)
		theirs.meet(own)
	}
}
