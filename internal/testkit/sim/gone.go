package sim

import "time"

// A member is told that another one is gone if their connections have closed and a new one is
// refused (transport.P9). The end of a process does that, and so does a firewall. A power cut does not.

// refuseAll lets the other members find out that the process of h has ended.
func (n *network) refuseAll(h *host) {
	for _, other := range n.w.hosts {
		n.tellGone(other, h, func(there, back *link) bool { return !there.cut && !back.cut && !h.life.listens() })
	}
}

// reject puts a firewall between two hosts that resets their connections and refuses new ones.
// restoreLinks removes it.
func (n *network) reject(a, b *host) {
	n.cutLink(a, b, true)
	n.cutLink(b, a, true)
	stands := func(there, back *link) bool { return there.cut && back.cut }
	n.tellGone(a, b, stands)
	n.tellGone(b, a, stands)
}

// tellGone tells the member of h after a short time that the member of other is gone, if its
// attempt to connect is refused at that time.
func (n *network) tellGone(h, other *host, refused func(there, back *link) bool) {
	l := h.life
	if h == other || !l.listens() {
		return
	}
	s := n.w.source("gone " + h.name)
	d := s.between(200*time.Microsecond, 5*time.Millisecond)
	switch {
	case h.noticesAfter != 0:
		d += h.noticesAfter
	case s.chance(10):
		d += s.between(0, 150*time.Millisecond)
	}
	s.after(d, l, "finds "+other.name+" gone", func() {
		n.mu.Lock()
		gone := l.listens() && refused(n.link(h, other), n.link(other, h))
		n.mu.Unlock()
		if gone {
			l.full().Gone(other.id)
		}
	})
}

// firewall adds a fault in which a living member looks gone to one other member, or to all.
func (p *plan) firewall() {
	w := p.w
	h, leader, all := p.host(), p.rng.IntN(4) != 0, p.rng.IntN(2) == 0
	text := "a firewall rejects connections between " + name(h, leader) + " and one other"
	if all {
		text = "a firewall rejects all connections of " + name(h, leader)
	}
	p.add(p.between(5*time.Millisecond, 2*time.Second), text, func(*fault) {
		hit := p.leaderOr(h, leader)
		w.event(faultBegins, hit.id, 0, text)
		w.count("firewalls")
		for i, o := range w.hosts {
			if o != hit && (all || i == (hit.number+1)%len(w.hosts)) {
				w.net.reject(hit, o)
			}
		}
	}, func(*fault) {
		w.event(faultEnds, 0, 0, text)
		w.restoreLinks()
	})
}
