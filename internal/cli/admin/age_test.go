package admin

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/storage/wal/waltest"
	"holdfast/internal/testkit/servertest"
)

// restore --at and get --at need fewer than 100 requests in an archive of ARCHIVE_DAYS days. The times are the last
// before a base backup, which need the most files. In the last minute, whose segments are not merged yet, they need
// little more than one request for each file.
func TestRequestsDoNotGrowWithAge(t *testing.T) {
	days := int(servertest.FromEnv(t, "ARCHIVE_DAYS", 8))
	place := &failing{Store: objstore.Directory(vfs.NewMem(), "place")}
	bases, end := writeBusyDays(t, place, days)
	for at, limit := range map[time.Time]int64{
		bases[1].Add(-time.Minute):      50,
		bases[days-1].Add(-time.Minute): 50,
		end.Add(-3 * time.Minute):       100,
		end.Add(-time.Second):           100 + archive.FanIn,
	} {
		for _, line := range []string{"restore place --data-dir=new", "get k --from=place"} {
			line += " --at=" + at.Format(time.RFC3339)
			place.requests.Store(0)
			program := &tool{objects: place, fs: waltest.HeadersOnly(vfs.NewMem())}
			_, _, err := program.execute(strings.Fields(line)...)
			check(t, err)
			if t.Logf("%s: %d requests", line, place.requests.Load()); place.requests.Load() >= limit {
				t.Errorf("want fewer than %d requests", limit)
			}
		}
	}
}

// writeBusyDays writes a timeline with a restore point in each second, and returns the times of its base backups and of
// its end. It ends with the most files that can follow a base backup.
func writeBusyDays(t *testing.T, place objstore.Store, days int) (bases []time.Time, end time.Time) {
	timeline := archive.Timeline{ObjectStore: place, Folder: archive.TimelineFolder(1)}
	point := archive.RestorePoint{Time: time.Unix(1e9, 0), Position: archive.Position{Revision: 1, Index: 1}, Term: 1}
	check(t, timeline.WriteOrigin(t.Context(), archive.Origin{Cluster: 1, Began: point.Time, Revision: 1}))
	write := func(level archive.Level, start archive.Position, points ...archive.RestorePoint) {
		var content bytes.Buffer
		w := archive.NewWriter(&content, archive.Header{Level: level, MachineVersion: 1, Start: start}, points)
		_, err := w.Close()
		check(t, err)
		f := archive.File{Level: level, Start: start, End: point.Position, Unique: "1"}
		f.Times = archive.TimeRangeOf(points)
		check(t, place.Put(t.Context(), timeline.Path(&f), content.Bytes()))
	}
	writeSegments := func(level archive.Level, count, seconds int) {
		points := make([]archive.RestorePoint, seconds)
		for range count {
			start := point.Position
			for i := range points {
				point.Time, point.FirstRestorable = point.Time.Add(time.Second), point.Position.Revision+1
				point.Position.Revision += 100
				point.Position.Index += 100
				points[i] = point
			}
			write(level, start, points...)
		}
	}
	const hourlySeconds = archive.FanIn * archive.FanIn
	for range days {
		write(archive.BaseBackup, archive.Position{}, point)
		bases = append(bases, point.Time)
		writeSegments(archive.HourlySegment, 24*60*60/hourlySeconds, hourlySeconds)
	}
	writeSegments(archive.MergedSegment, archive.FanIn-1, archive.FanIn)
	writeSegments(archive.Segment, archive.FanIn-1, 1)
	return bases, point.Time
}

// The archiver names files of all levels with their times.
func TestArchiverNamesTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLedger(t, 1)
		s.bootstrap("")
		for range 20 {
			s.step(4 * time.Second)
		}
		s.shutDown()
		timelines, err := archive.Timelines(t.Context(), s.place, nil)
		check(t, err)
		files, err := timelines[0].Files(t.Context())
		check(t, err)
		levels := map[archive.Level]bool{}
		for _, f := range files {
			if levels[f.Level] = true; f.Times == (archive.TimeRange{}) {
				t.Errorf("%s has no times", f.Name())
			}
		}
		if len(levels) != 4 {
			t.Errorf("the levels are %v", levels)
		}
	})
}
