package browseapi

import (
	"context"
	"time"

	"holdfast/internal/feature/diagnose/keyspace"
	"holdfast/internal/holdfastpb"
)

// Growth serves Overview.Get with only_growth. It looks at the last hour, and only at keys that the caller may read.
func (b *Service) Growth(ctx context.Context) (*holdfastpb.OverviewResponse, error) {
	if err := b.host.CheckData(); err != nil { // the rest of the overview is served in quarantine too
		return nil, err
	}
	dominant := func(t *keyspace.Traffic) *holdfastpb.KeyGrowth {
		found := t.Dominant([]byte("/"))
		return &holdfastpb.KeyGrowth{Name: found.Name, Bytes: found.Times}
	}
	response := &holdfastpb.OverviewResponse{}
	err := b.read(ctx, "growth of the keys", readPoint{serializable: true}, func(q *browseCall, _ func()) error {
		// If the member does not remember that time, the revision is 0, and the whole history counts.
		since, _, _ := b.times.RevisionAt(time.Now().Add(-time.Hour))
		live, stored, err := q.Growth(q.ctx, nil, since)
		if err != nil {
			return err
		}
		response.LiveGrowth, response.StoredGrowth = dominant(live), dominant(stored)
		return q.reauthorise()
	})
	return response, err
}
