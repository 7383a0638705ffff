package admin

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"holdfast/internal/cli/connect"
	"holdfast/internal/feature/audit/history"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/mvcc"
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
	timelines, err := t.openTimelines(ctx, place, keys)
	if err != nil {
		return nil, err
	}
	if len(timelines) == 0 {
		return nil, fmt.Errorf("there is no archive in %s", place)
	}
	p := &archiveHistory{location: place, keys: keys, timelines: timelines, ownFolder: cluster.Line, warnings: cluster.Warnings}
	p.followed = map[string]history.Link{}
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
	answered  *archive.Summary        // the timeline that has answered last; others may have its revisions too
	followed  map[string]history.Link // by the folder of the later timeline
}

// Folder returns the location of the timeline that has a revision of the history that was read last.
func (p *archiveHistory) Folder(revision int64) string {
	folder := p.answered.Timeline.Folder
	for {
		link := p.followed[folder]
		if link.Parent == nil || revision >= int64(link.Origin.Revision) {
			return objstore.Join(p.location, folder)
		}
		folder = link.Parent.Folder
	}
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

// reader returns the reader of a timeline and of those before it. An earlier timeline that cannot be opened is an error
// if r asks for changes since then. Otherwise the history ends there, and says why.
func (p *archiveHistory) reader(last archive.Timeline, r *holdfastpb.VersionsRequest) *history.Reader {
	links := func(ctx context.Context, timeline *archive.Timeline) (history.Link, error) {
		link, err := p.link(ctx, timeline)
		byRevision := r.Since > 0 && r.Since <= int64(link.Origin.Revision)
		byTime := r.SinceTime > 0 && r.SinceTime < link.Origin.Began.UnixNano()
		if err != nil && !byRevision && !byTime {
			link.Advice, err = "the earlier timeline cannot be read: "+err.Error(), nil
		}
		p.followed[timeline.Folder] = link
		return link, err
	}
	return &history.Reader{Archive: history.NewArchive(timelineSource{last}, links)}
}

// Keys reads keys as of a revision or a time from the archive. For a time it
// remembers in which timeline (folder) it found the revision, so that later
// requests for that revision read the same history.
func (p *archiveHistory) Keys(ctx context.Context, r *holdfastpb.KeysRequest, visit func(*holdfastpb.KeysResponse) error) error {
	var stateTime int64 // the time of the state, if a time is asked for
	byTime := r.Time != 0
	if byTime {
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
	p.answered = &s
	timeline := s.Timeline
	if byTime {
		timeline = s.AsListed() // these files have the revision that locate has found
	}
	return p.reader(timeline, &holdfastpb.VersionsRequest{}).Keys(ctx, r, func(part *holdfastpb.KeysResponse) error {
		if part.Revision > 0 {
			part.Time = stateTime
		}
		return visit(part)
	})
}

// Versions lists the changes of the latest timeline and of those before it, newest first.
func (p *archiveHistory) Versions(ctx context.Context, r *holdfastpb.VersionsRequest, visit func(*holdfastpb.VersionsResponse) error) error {
	s, err := p.choose(0)
	if err != nil {
		return err
	}
	p.answered = &s
	return p.reader(s.Timeline, r).Versions(ctx, r, visit)
}

// link returns what precedes a timeline: its recorded parent, or else the last related timeline that begins at a lower
// revision. Unlike a member it may infer that, because its user can read the whole archive anyway.
func (p *archiveHistory) link(ctx context.Context, timeline *archive.Timeline) (link history.Link, err error) {
	i := slices.IndexFunc(p.timelines, func(s archive.Summary) bool { return s.Timeline.Folder == timeline.Folder })
	s := p.timelines[i]
	link.Origin = s.Origin
	var earlier *archive.Summary
	related := archive.Related(p.timelines[:i+1], i)
	for _, other := range related[:len(related)-1] { // the last one is s
		if other.Timeline.Folder == s.Parent || s.Parent == "" && other.Revision < s.Revision {
			earlier = &other
		}
	}
	if earlier == nil || s.Revision == mvcc.FirstRevision {
		return link, nil
	}
	shared, err := timeline.RestoredRevision(ctx)
	if err != nil {
		return link, err
	}
	// A recovery keeps the cluster id, but records the revision like a restore. The old site may have written on.
	if shared == 0 && earlier.Cluster == s.Cluster {
		shared = min(s.Revision, earlier.Last)
	}
	if shared == 0 {
		// Any earlier timeline may be the one whose backup was restored.
		var choices []string
		for _, other := range related[:len(related)-1] {
			choices = append(choices, fmt.Sprintf("--from=%s (%v)", objstore.Join(p.location, other.Timeline.Folder), other))
		}
		link.Advice = "the archive does not show to which revision the cluster was restored; the history before is in " +
			strings.Join(choices, " or ")
		return link, nil
	}
	if err := checkReadable(p.location, earlier, p.keys); err != nil {
		return link, err
	}
	link.Parent, link.Shared = &earlier.Timeline, shared
	return link, nil
}

// timelineSource is a history.Source with one timeline of an archive, without a running member.
type timelineSource struct{ timeline archive.Timeline }

func (o timelineSource) Timeline() *archive.Timeline { return &o.timeline }
func (o timelineSource) Report() *holdfastpb.ArchiveResponse {
	return &holdfastpb.ArchiveResponse{Line: o.timeline.Folder}
}
