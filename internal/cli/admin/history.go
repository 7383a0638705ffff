package admin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"holdfast/internal/cli/connect"
	"holdfast/internal/feature/audit/history"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
)

// OpenArchive returns the earlier versions of keys in the archive at place, which may also name one timeline. Each request goes
// to the timeline that a restore would use. If a cluster is given, only its own timelines and their relatives count.
func OpenArchive(ctx context.Context, place string, keys connect.Keys, cluster connect.TargetCluster) (connect.HistoryReader, error) {
	return (&tool{}).openHistory(ctx, place, keys, cluster)
}

// openHistory opens the archive at place for reading old versions of keys. An archive has a folder (timeline)
// for each history of each cluster. If the cluster does not name its folder, those of unrelated clusters are
// left out; if it has written none, all are kept, with a warning.
func (t *tool) openHistory(ctx context.Context, place string, keys connect.Keys, cluster connect.TargetCluster) (connect.HistoryReader, error) {
	timelines, err := t.listTimelines(ctx, place, keys)
	if err != nil {
		return nil, err
	}
	if len(timelines) == 0 {
		return nil, fmt.Errorf("there is no archive in %s", place)
	}
	p := &archiveHistory{location: place, keys: keys, timelines: timelines, ownFolder: cluster.Line, warnings: cluster.Warnings}
	if cluster.Cluster == 0 || slices.ContainsFunc(timelines, func(s archive.Summary) bool { return cluster.Line != "" && s.Timeline.Folder == cluster.Line }) {
		return p, nil
	}
	own := map[string]bool{}
	for i, s := range timelines {
		if uint64(s.Cluster) == cluster.Cluster {
			for _, related := range archive.Related(timelines, i) {
				own[related.Timeline.Folder] = true
			}
		}
	}
	if len(own) == 0 {
		_, err := fmt.Fprintf(cluster.Warnings, "Warning: this cluster (%v) has not written the archive in %s.\n", ident.ClusterID(cluster.Cluster), place)
		return p, err
	}
	p.timelines = slices.DeleteFunc(timelines, func(s archive.Summary) bool { return !own[s.Timeline.Folder] && s.Locked == nil })
	return p, nil
}

// archiveHistory is the history in the timelines of an archive, without a running member.
type archiveHistory struct {
	location  string
	keys      connect.Keys
	timelines []archive.Summary
	ownFolder string
	warnings  io.Writer
	answered  *archive.Summary // the timeline that has answered last; others may have its revisions too
}

func (p *archiveHistory) Folder() string {
	return objstore.Join(p.location, p.answered.Timeline.Folder)
}

// choose returns the timeline (folder of the archive) that has a revision, or
// the latest state for 0. Several may have the same revision, so one that was
// found by its time or in a list of changes stays with the timeline in which it was found.
func (p *archiveHistory) choose(revision int64) (archive.Summary, error) {
	if p.answered != nil && revision > 0 {
		return *p.answered, nil
	}
	s, err := archive.Choose(p.timelines, p.ownFolder, archive.RecoveryTarget{Revision: ident.Revision(revision)})
	if err != nil {
		return s, explainChoice(p.location, err)
	}
	return s, checkReadable(p.location, &s, p.keys)
}

func (p *archiveHistory) reader(s archive.Summary) *history.Reader {
	p.answered = &s
	return &history.Reader{Archive: history.NewArchive(timelineSource{s.Timeline})}
}

// Keys reads keys as of a revision or a time from the archive. For a time it
// remembers in which timeline (folder) it found the revision, so that later
// requests for that revision read the same history.
func (p *archiveHistory) Keys(ctx context.Context, r *holdfastpb.KeysRequest, visit func(*holdfastpb.KeysResponse) error) error {
	var stateTime int64 // the time of the state, if a time is asked for
	if r.Time != 0 {
		want := archive.RecoveryTarget{KeysOnly: true}
		if r.Time != connect.LastState {
			want.Time = time.Unix(0, r.Time)
		}
		s, plan, err := locate(ctx, p.location, p.timelines, p.ownFolder, want, p.keys, p.warnings)
		if err != nil {
			return err
		}
		r = proto.CloneOf(r)
		r.Revision, r.Time, stateTime = int64(plan.Target.Revision), 0, plan.Time.UnixNano()
		p.answered = &s
	}
	s, err := p.choose(r.Revision)
	if err != nil {
		return err
	}
	return p.reader(s).Keys(ctx, r, func(part *holdfastpb.KeysResponse) error {
		if part.Revision > 0 {
			part.Time = stateTime
		}
		return visit(part)
	})
}

// Versions lists changes, newest first. A restore begins a new timeline (folder) in the archive, so if r
// reaches back further, the list goes on in the timeline that was restored from, until r.Limit is reached.
// Changes that the restore discarded are left out.
func (p *archiveHistory) Versions(ctx context.Context, r *holdfastpb.VersionsRequest, visit func(*holdfastpb.VersionsResponse) error) error {
	s, err := p.choose(0)
	if err != nil {
		return err
	}
	r, missing := proto.CloneOf(r), "" // why the timelines so far lack changes
	for {
		earlier, shared, err := p.parentTimeline(ctx, s, r)
		if err != nil {
			return err
		}
		own, more := proto.CloneOf(r), false
		if shared > 0 { // the revisions up to shared are listed from the earlier timeline
			own.Since, own.SinceTime = max(r.Since, int64(shared)+1), 0
		}
		err = p.reader(s).Versions(ctx, own, func(part *holdfastpb.VersionsResponse) error {
			missing = p.explainMissing(missing, part, s, earlier, shared)
			r.Limit -= int64(len(part.Versions))
			part.More, part.Missing = part.More || shared > 0 && r.Limit == 0, missing
			more = part.More
			return visit(part)
		})
		if err != nil || more || shared == 0 {
			return err
		}
		// Go on in the earlier timeline, below the changes that the restore has discarded.
		if r.Revision == 0 || r.Revision > int64(shared) {
			r.Revision, r.After = int64(shared)+1, nil
		}
		if err := checkReadable(p.location, earlier, p.keys); err != nil {
			return err
		}
		s = *earlier
	}
}

// explainMissing returns why a listing lacks changes, or "", given the reason so far (before) and one more
// response from the timeline s. s was restored from the timeline earlier at the revision shared, which is 0
// if unknown. The revisions that a restore skips by its bump are not missing.
func (p *archiveHistory) explainMissing(before string, part *holdfastpb.VersionsResponse, s archive.Summary, earlier *archive.Summary, shared ident.Revision) string {
	beginsAtRestore := shared > 0 && part.First == int64(s.Revision)+1 && (s.Revision-shared)%archive.DefaultRevisionBump == 0
	switch {
	case part.Missing == "", beginsAtRestore: // then the earlier timeline has the rest
		return before
	case shared == 0 && earlier != nil:
		return "the archive does not show to which revision the cluster was restored; --from=" + objstore.Join(p.location, earlier.Timeline.Folder) + " has the history before"
	}
	return cmp.Or(before, part.Missing)
}

// parentTimeline returns the timeline (archive folder) that precedes s, or nil if there is none or r does not
// reach back before s. That is the one in s.Parent, or else the last related one that begins at a lower
// revision. shared is the last revision that both have in common, or 0 if unknown.
func (p *archiveHistory) parentTimeline(ctx context.Context, s archive.Summary, r *holdfastpb.VersionsRequest) (earlier *archive.Summary, shared ident.Revision, err error) {
	if r.Limit == 0 || (r.Since == 0 || r.Since > int64(s.Revision)) && (r.SinceTime == 0 || r.SinceTime >= s.Began.UnixNano()) {
		return nil, 0, nil
	}
	i := slices.IndexFunc(p.timelines, func(other archive.Summary) bool { return other.Timeline.Folder == s.Timeline.Folder })
	for _, other := range archive.Related(p.timelines[:i+1], i) {
		if other.Timeline.Folder != s.Timeline.Folder && (other.Timeline.Folder == s.Parent || s.Parent == "" && other.Revision < s.Revision) {
			earlier = &other
		}
	}
	switch {
	case earlier == nil:
		return nil, 0, nil
	case earlier.Cluster == s.Cluster:
		return earlier, min(s.Revision, earlier.Last), nil
	}
	shared, err = s.Timeline.RestoredRevision(ctx)
	return earlier, shared, err
}

// timelineSource is a history.Source with one timeline of an archive, without a running member.
type timelineSource struct{ timeline archive.Timeline }

func (o timelineSource) Timeline() *archive.Timeline { return &o.timeline }
func (o timelineSource) Report() *holdfastpb.ArchiveResponse {
	return &holdfastpb.ArchiveResponse{Line: o.timeline.Folder}
}
