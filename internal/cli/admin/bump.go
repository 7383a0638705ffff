package admin

import (
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/backup"
	"holdfast/internal/feature/recovery/restore"
	"holdfast/internal/lib/ident"
)

// This file chooses the revision at which a restored cluster begins. It must lie above every revision that a client has
// seen, or a watcher misses changes without an error.
//
// An archive shows those revisions, because every cluster writes it. Backups and snapshots do not: an earlier restore
// of them may have served clients and left no trace. So the clock decides there, as in "holdfast recover". Only one
// member can use it, because members that restore separately must agree.

// safeBump is the least default by which a restore raises the revision. It is far more than a cluster writes between a
// backup and the loss of its data.
const safeBump = archive.DefaultRevisionBump

// raiseAbove sets the revision bump so that the new cluster begins above highest, the last revision in the backups or
// archive, which clients may have seen. An explicit --bump-revision stays, with a warning if it is too small.
func raiseAbove(cmd *cobra.Command, o *restore.Options, restored, highest ident.Revision) {
	switch enough := archive.BumpAbove(restored, highest); {
	case !cmd.Flags().Changed("bump-revision"):
		o.BumpRevision = enough
	case o.BumpRevision < int64(highest-restored):
		fmt.Fprintf(cmd.ErrOrStderr(), "Warning: %s has revisions up to %d, above those of the new cluster. A client that has seen them misses changes "+
			"without an error; --bump-revision=%d avoids that.\n", o.From, highest, enough)
	}
}

// raiseAboveBackups chooses the revision for a restore from a directory with these files. All of them count, so that a
// restore of one file also leads above an earlier restore of another.
func raiseAboveBackups(cmd *cobra.Command, o *restore.Options, restored ident.Revision, files []backup.File, now time.Time) {
	var highest, byAge ident.Revision
	for i := range files {
		f := &files[i]
		highest, byAge = max(highest, f.Revision), max(byAge, f.Revision+ident.Revision(archive.BumpForAge(f.Time, now)))
	}
	raiseAbove(cmd, o, restored, highest)
	if clock, ok := clockRevision(cmd, o, now); ok {
		// Further billions would depend on the restored revision, and could put an earlier restore above a later one.
		o.BumpRevision, o.MinRevision = safeBump, max(clock, byAge)
	}
}

// raiseAboveSnapshot chooses the revision for the restore of a snapshot. That has no time inside, so its file's counts.
func raiseAboveSnapshot(cmd *cobra.Command, o *restore.Options, now time.Time) {
	file, err := os.Stat(o.From)
	if err != nil {
		return // the restore reports that
	}
	if clock, ok := clockRevision(cmd, o, now); ok {
		o.BumpRevision, o.MinRevision = archive.BumpForAge(file.ModTime(), now), clock
	}
}

// clockRevision returns the revision of the clock, if a restore of backups or of a snapshot is to follow that.
func clockRevision(cmd *cobra.Command, o *restore.Options, now time.Time) (ident.Revision, bool) {
	if len(o.Members) > 1 || o.BumpRevision == 0 || cmd.Flags().Changed("bump-revision") {
		return 0, false
	}
	clock, plausible := archive.ClockRevision(now)
	if !plausible {
		cmdline.Warn(cmd, "the clock of this machine cannot be right, so the new revision does not follow from it.")
	}
	return clock, plausible
}

// adviseOnBump says when the default revision is too low.
func adviseOnBump(cmd *cobra.Command, o *restore.Options, r *restore.Result) {
	if r.Bump == 0 || cmd.Flags().Changed("bump-revision") {
		return
	}
	if o.MinRevision > 0 { // an earlier restore or recovery may have begun ahead of the clock, which the source cannot show
		fmt.Fprintln(cmd.ErrOrStderr(), "If the cluster was restored from another place or recovered within the last day, "+
			"clients may know higher revisions: restart those that watch.")
		return
	}
	if o.Timeline == "" {
		fmt.Fprintf(cmd.ErrOrStderr(), "%s cannot show which revisions clients have seen since. If an earlier restore of it "+
			"has served clients, they know revisions above %d: then restore again with --bump-revision=%d, or a billion "+
			"more for each further restore.\n", o.From, r.Revision, r.Bump+safeBump)
	}
	advice := adviseAfterRecovery(r.Revision-ident.Revision(r.Bump), r.Bump, time.Now())
	if len(o.Members) > 1 {
		advice += " All members need the same number."
	}
	fmt.Fprintln(cmd.ErrOrStderr(), advice)
}

// adviseAfterRecovery says how to restore a revision of a cluster whose revisions have followed the clock since.
func adviseAfterRecovery(restored ident.Revision, defaultBump int64, now time.Time) string {
	const condition = "If clients have seen higher revisions, as after \"holdfast recover\" or another restore, " +
		"restart those that watch. Or "
	bump, ok := archive.BumpAboveClock(restored, now)
	if !ok {
		return condition + "set the clock of this machine, and restore again."
	}
	return fmt.Sprintf("%srestore again with --bump-revision=%d.", condition, max(bump, defaultBump))
}
