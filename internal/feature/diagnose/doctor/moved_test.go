package doctor

import (
	"fmt"
	"strings"
	"testing"
)

// A new address is named as the cause, with a remedy that works with the quorum that the cluster has.
func TestMovedMembers(t *testing.T) {
	const moved = `holdfast_peer_urls_unrecorded{urls="http://new:2380"} 1` + "\n"
	summary := func(side int, metrics ...string) *Summary {
		c := model{{id: 1, running: true, side: side}, {id: 2, running: true}, {id: 3, running: true}}
		o := c.overview(c[0])
		o.Members[0].Member.PeerUrls = []string{"http://old:2380"}
		o.Members[1].Member.PeerUrls = []string{"http://second:2380"}
		for i, text := range metrics {
			o.Members[i].Metrics = text
		}
		return Summarize(o, nil)
	}
	s := summary(1, moved)
	expect(t, s.Findings, "member-moved",
		"The member m1 has the new address http://new:2380, but the cluster still looks for it at http://old:2380.")
	if v := s.Verdict; v.Health != Unavailable || !strings.Contains(v.Steps[0].Text, "--new-addresses") {
		t.Errorf("without a quorum: %+v", v)
	}

	s = summary(0, moved+`holdfast_peer_link_lost{To="2"} 1`, `holdfast_peer_link_lost{To="1"} 1`)
	absent(t, s.Findings, "link-cut")
	if v := s.Verdict; !strings.HasPrefix(v.Next, "holdfast member update 1 --peer-urls=http://new:2380") {
		t.Errorf("with a quorum: %+v", v)
	}

	s = summary(0, moved, `holdfast_peer_detour{To="1"} 1`)
	absent(t, s.Findings, "peer-detour")
	expect(t, s.Findings, "peer-url-outdated",
		"The member m1 has the new address http://new:2380, but the cluster still lists it at http://old:2380.")

	s = summary(0, moved, `holdfast_peer_moved{To="1",urls="http://new:2380"} 1`)
	if v := s.Verdict; v.Finding != "peer-url-outdated" {
		t.Errorf("while the others have --new-addresses: %+v", v)
	}

	s = summary(0, strings.Replace(moved, "new", "second", 1), `holdfast_peer_detour{To="1"} 1`)
	if v := s.Verdict; !strings.Contains(fmt.Sprint(v.Steps), "still recorded") {
		t.Errorf("after an exchange of addresses: %+v", v)
	}

	s = summary(0, moved) // both URLs lead to the member
	absent(t, s.Findings, "member-moved")
	absent(t, s.Findings, "peer-url-outdated")
}

// A member that comes after the others have dropped --new-addresses needs no restart of all, also if one of them has
// taken its old address.
func TestMovedMemberThatComesLate(t *testing.T) {
	c := model{{id: 1, running: true}, {id: 2, running: true}, {id: 3, running: true}}
	o := c.overview(c[0])
	o.Members[0].Member.PeerUrls = []string{"http://old:2380#moving"}
	o.Members[0].Metrics = `holdfast_peer_urls_unrecorded{urls="http://old:2380"} 1` + "\n" +
		`holdfast_peer_link_lost{To="3"} 1`
	o.Members[2].Member.PeerUrls = []string{"http://old:2380"}
	o.Members[2].Metrics = `holdfast_peer_urls_unrecorded{urls="http://new:2380"} 1` + "\n" +
		`holdfast_peer_link_lost{To="1"} 1`
	v := Summarize(o, nil).Verdict
	if !strings.HasPrefix(v.Next, "holdfast member update 3 --peer-urls=http://new:2380") {
		t.Errorf("%+v", v)
	}
}

// A moved member that serves no clients is named by what the others have found.
func TestMovedMemberThatIsSilent(t *testing.T) {
	c := model{{id: 1, running: true}, {id: 2, running: true}, {id: 3}}
	o := c.overview(c[0])
	o.Members[2].Member.PeerUrls = []string{"http://old:2380"}
	o.Members[0].Metrics = `holdfast_peer_moved{To="2",urls="http://another:2380"} 1` + "\n" +
		`holdfast_peer_moved{To="3",urls="http://new:2380"} 1`
	expect(t, Summarize(o, nil).Findings, "member-moved",
		"The member m3 has the new address http://new:2380, but the cluster still looks for it at http://old:2380.")

	o.Members[1].Metrics = `holdfast_peer_urls_unrecorded{urls="http://old:2380"} 1`
	expect(t, Summarize(o, nil).Findings, "address-taken",
		"The member m2 has the new address http://old:2380, but the cluster still lists the silent member 3 there.")
}
