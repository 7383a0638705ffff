package survey

import (
	"context"
	"testing"
	"time"
)

// onePeer is a Network in which every URL has the same answer.
type onePeer struct {
	Network
	answer Answer
}

func (n onePeer) Status(context.Context, string, time.Duration) (Status, error) {
	return n.answer.Status, n.answer.Err
}

// Two members that were forced apart have the same history, and neither calls the other. Their leaders report that.
func TestForcedApartIsReported(t *testing.T) {
	own := Status{Identity: founded(1, "a"), Leads: 3, Members: []Member{{ID: idOf("a"), PeerURLs: urls[:1]}}}
	s := Settings{URLs: urls[:1], Peers: urls[:2], Listed: true}
	for leads, want := range map[bool]int{false: 0, true: 1} {
		others, dropped := OtherClusters(t.Context(), onePeer{answer: running(leads, nil)[0]}, own, s)
		if len(others) != want || dropped {
			t.Errorf("beside a stranger that leads (%v): %+v, %v", leads, others, dropped)
		}
	}
}
