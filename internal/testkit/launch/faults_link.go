package launch

import "context"

// A Link is one direction between two members.
type Link struct{ From, To *Member }

// Conditions of nft.
const (
	randomPackets = "numgen random mod 100 < 15"
	largePackets  = "meta length > 1400"
)

// Cut cuts links without telling their ends. Relays hold back the data. Without relays, the firewall drops what From
// sends on the connections that it has opened.
func (c *Cluster) Cut(links ...Link) (*Outage, error) {
	if c.relays != nil {
		o := c.relays.cut(links)
		c.onClose(o.Heal) // ends the goroutines that hold data
		return o, nil
	}
	var conditions []string
	for _, link := range links {
		conditions = append(conditions, packetsOn(link))
	}
	return c.drop(conditions...)
}

// LinksBetween returns the links between two groups of members, in both directions.
func LinksBetween(one, other []*Member) (links []Link) {
	for _, a := range one {
		for _, b := range other {
			links = append(links, Link{a, b}, Link{b, a})
		}
	}
	return links
}

// LinksOf returns the links on which a member sends, those on which it receives, or both.
func (c *Cluster) LinksOf(m *Member, sends, receives bool) (links []Link) {
	for _, other := range c.Members {
		if other != m && sends {
			links = append(links, Link{m, other})
		}
		if other != m && receives {
			links = append(links, Link{other, m})
		}
	}
	return links
}

// Unplug drops all packets of a member, including those of its clients.
func (c *Cluster) Unplug(m *Member) (*Outage, error) {
	peer := m.advertisedPeer()
	return c.drop(packetsOf(m), packetsTo(peer), packetsFrom(peer), packetsTo(m.Client), packetsFrom(m.Client))
}

func isolate(position int, sends, receives bool) Fault {
	return Fault{Hits: position, needs: needsCuts, begin: func(_ context.Context, c *Cluster) (*Outage, error) {
		return c.Cut(c.LinksOf(c.Members[position], sends, receives)...)
	}}
}

func cutBetween(a, b int) Fault {
	return Fault{Hits: a, needs: needsCuts, begin: func(_ context.Context, c *Cluster) (*Outage, error) {
		return c.Cut(Link{c.Members[a], c.Members[b]}, Link{c.Members[b], c.Members[a]})
	}}
}

// losePackets drops those packets between a member and the others that meet a condition.
func losePackets(position int, which string) Fault {
	begin := func(_ context.Context, c *Cluster) (*Outage, error) {
		m := c.Members[position]
		conditions := []string{packetsFrom(m.advertisedPeer()) + " " + which}
		for _, link := range c.LinksOf(m, true, true) {
			conditions = append(conditions, packetsOn(link)+" "+which)
		}
		return c.drop(conditions...)
	}
	return Fault{Hits: position, LargeValues: which == largePackets, needs: needsFirewall, begin: begin}
}

func vanish(position int) Fault {
	return Fault{Hits: position, needs: needsFirewall, begin: func(_ context.Context, c *Cluster) (*Outage, error) {
		return c.Unplug(c.Members[position])
	}}
}
