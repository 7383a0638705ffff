package daemon

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"holdfast/internal/cluster/survey"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/member"
)

// rivalLifetime is how long a rival is reported after its last refusal. It connects every few seconds while it runs.
const rivalLifetime = 15 * time.Second

// maxRivalSurveys limits how many rivals are asked at the same time.
const maxRivalSurveys = 16

// rivals are the peers that refuse this member, because they have another history under the same cluster id.
type rivals struct {
	asking   *semaphore.Weighted // has one unit for each rival that is being asked
	outvoted atomic.Bool         // a rival has a quorum, so the member is about to stop

	mu   sync.Mutex
	seen map[rivalAt]time.Time // when each has last refused this member
}

// rivalAt is a rival with the peer URL at which it has answered.
type rivalAt struct {
	id  ident.MemberID
	url string
}

func newRivals() *rivals {
	return &rivals{asking: semaphore.NewWeighted(maxRivalSurveys), seen: map[rivalAt]time.Time{}}
}

// established is transport.Config.Established.
func (m *Member) established() bool {
	var listed []string
	if m.place.list != nil {
		listed, _ = m.place.list.URLs() // the last good list will do
	}
	own := survey.StatusOf(m.node, m.transport.Met)
	return own.Established(len(listed) > 1)
}

// askRival is transport.Config.Survey. It stops this member if the rival's recovery has replaced it.
func (m *Member) askRival(ctx context.Context, urls []string) (yield bool) {
	r := m.rivals
	if !r.asking.TryAcquire(1) {
		return false // the rival repeats its refusal
	}
	defer r.asking.Release(1)
	own := survey.StatusOf(m.node, m.transport.Met)
	own.Restored = m.core.Restored()
	rival, yield := survey.AskRival(ctx, m.surveyClient(), own, urls)
	m.stopIfReplaced(rival)
	if rival.Member != 0 && rival.Last() == own.Last() { // watchForOtherClusters reports those of a recovery
		r.mu.Lock()
		defer r.mu.Unlock()
		r.seen[rivalAt{ident.MemberID(rival.Member), strings.ToValidUTF8(rival.From, "?")}] = time.Now()
	}
	if yield {
		r.outvoted.Store(true)
	}
	return yield
}

// awaitVerdict waits for the running calls of askRival. It reports whether any has said that the member must stop.
func (r *rivals) awaitVerdict(ctx context.Context) bool {
	if r.asking.Acquire(ctx, maxRivalSurveys) == nil {
		r.asking.Release(maxRivalSurveys)
	}
	return r.outvoted.Load()
}

// omitsRival reports whether a rival is reported by its id already, or a member of this cluster now runs in its place.
func (m *Member) omitsRival(rival rivalAt) bool {
	return m.transport.IsForeign(rival.id) || m.hasPeerAt(rival.url)
}

// hasPeerAt reports whether this member is connected to a member of its cluster that has this peer URL.
func (m *Member) hasPeerAt(url string) bool {
	return slices.ContainsFunc(m.node.Replica.Machine().Members(), func(one member.Member) bool {
		_, active := m.transport.Active(one.ID)
		return active && slices.Contains(one.PeerURLs, url)
	})
}

// urls returns the peer URLs of the recent rivals, except those to omit.
func (r *rivals) urls(omit func(rivalAt) bool) (urls []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.seen, func(_ rivalAt, at time.Time) bool { return time.Since(at) > rivalLifetime })
	for rival := range r.seen {
		if !omit(rival) {
			urls = append(urls, rival.url)
		}
	}
	return urls
}
