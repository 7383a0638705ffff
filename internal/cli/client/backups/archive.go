package backups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/shell"
	"holdfast/internal/lib/timetext"
)

// archiveState describes the archive, to which the leader writes all changes (--archive). Place is its location, and Line
// the folder of the cluster's timeline. Contents has the recovery windows, and Trial the last restore test.
type archiveState struct {
	Place    string           `json:"place"`
	Line     string           `json:"line,omitempty"`
	Revision int64            `json:"revision"`
	Time     pointTime        `json:"time,omitempty"`
	Latest   int64            `json:"latestRevision"` // of the cluster
	Writer   string           `json:"writer,omitempty"`
	Failures []archiveFailure `json:"failures,omitempty"`
	Contents []archiveRange   `json:"contents,omitempty"`
	Bytes    int64            `json:"bytes,omitempty"`
	Trial    *archiveCheck    `json:"trial,omitempty"`
}

type archiveFailure struct {
	Endpoint string    `json:"endpoint"`
	Since    pointTime `json:"since,omitempty"`
	Error    string    `json:"error"`
}

type archiveRange struct {
	FirstRevision int64     `json:"firstRevision"`
	FirstTime     pointTime `json:"firstTime"`
	LastRevision  int64     `json:"lastRevision"`
	LastTime      pointTime `json:"lastTime"`
}

type archiveCheck struct {
	Time     pointTime `json:"time"`
	Revision int64     `json:"revision"`
	Failure  string    `json:"failure,omitempty"`
}

// ShowArchive prints the state of the cluster's archive. It fails if a member
// has trouble with the archive, if its latest revision cannot be restored, or
// if the last restore test has failed.
func ShowArchive(f *connect.Program, cmd *cobra.Command) error {
	c, err := f.Connector(cmd)
	if err != nil {
		return err
	}
	form := f.Globals.WriteOut
	if form != output.Simple && form != output.JSON {
		return output.UnsupportedFormat(form)
	}
	state, err := fetchArchiveState(c, cmd)
	if err != nil {
		return err
	}
	if form == output.JSON {
		err = json.NewEncoder(cmd.OutOrStdout()).Encode(state)
	} else {
		err = state.print(cmd)
	}
	last := state.lastRestorable()
	if err == nil && (len(state.Failures) > 0 || last > 0 && last < state.Revision || state.Trial != nil && state.Trial.Failure != "") {
		return cmdline.Exit(cmdline.ExitFailed, errors.New("something is wrong with the archive"))
	}
	return err
}

// fetchArchiveState asks all members, and the one that writes the archive also for its contents.
func fetchArchiveState(c *connect.Connector, cmd *cobra.Command) (*archiveState, error) {
	endpoints, err := c.Endpoints(true, clientv3.WithSerializable()) // also without a majority
	if err != nil {
		return nil, err
	}
	state := &archiveState{}
	var places []memberArchive
	for _, endpoint := range endpoints {
		r, err := askArchive(c.At(endpoint), cmd, false)
		if err != nil && strings.Contains(err.Error(), rpctypes.ErrorDesc(rpctypes.ErrGRPCNotSupportedForLearner)) {
			continue // a learner refuses logins, and never writes the archive
		}
		if err != nil {
			state.Failures = append(state.Failures, archiveFailure{Endpoint: endpoint, Error: err.Error()})
			continue
		}
		places = append(places, memberArchive{endpoint, r.Place})
		if isWriter := state.addMember(endpoint, r); isWriter && r.Failure == "" { // after a failure, the contents cannot be read either
			state.fetchContents(c, cmd)
		}
	}
	if state.Place == "" && len(state.Failures) > 0 {
		return nil, cmdline.WithExitCode(cmdline.ExitFailed, errors.New(state.Failures[0].Error))
	}
	if state.Place == "" {
		return nil, &cmdline.Error{Code: cmdline.ExitFailed, Err: errors.New("this cluster has no archive"), Hint: "Start all members with --archive, or specify an archive: holdfast archive DIRECTORY."}
	}
	state.checkLocations(places)
	return state, nil
}

// askArchive asks one member about its archive. A request for the contents has no time limit.
func askArchive(member *connect.Connector, cmd *cobra.Command, contents bool) (r *holdfastpb.ArchiveResponse, err error) {
	err = member.WithExtension(cmd, func(ctx context.Context, client *clientv3.Client) error {
		if !contents {
			limited, cancel := context.WithTimeout(ctx, member.Timeout)
			defer cancel()
			ctx = limited
		}
		r, err = holdfastpb.NewHistoryClient(client.ActiveConnection()).Archive(ctx, &holdfastpb.ArchiveRequest{Contents: contents})
		return err
	})
	return r, err
}

// addMember merges a member's answer about the archive into a, and reports whether it is the first member
// found that writes the archive. Location and progress are taken from that member, or else from the first
// that has an archive.
func (a *archiveState) addMember(endpoint string, r *holdfastpb.ArchiveResponse) (isWriter bool) {
	if r.Failure != "" {
		a.Failures = append(a.Failures, archiveFailure{endpoint, wholeSecond(r.FailingSince), r.Failure})
	}
	if r.Place == "" || a.Writer != "" || a.Place != "" && !r.Writing {
		return false
	}
	a.Place, a.Line, a.Revision, a.Time, a.Latest = r.Place, r.Line, r.Revision, pointTime(r.Time), r.Header.Revision
	if r.Writing {
		a.Writer = endpoint
	}
	return r.Writing
}

// fetchContents asks the member that writes the archive what can be restored.
func (a *archiveState) fetchContents(c *connect.Connector, cmd *cobra.Command) {
	r, err := askArchive(c.At(a.Writer), cmd, true)
	if err != nil {
		a.Failures = append(a.Failures, archiveFailure{Endpoint: a.Writer, Error: err.Error()})
		return
	}
	if r.Failure != "" {
		a.Failures = append(a.Failures, archiveFailure{Endpoint: a.Writer, Error: r.Failure})
	}
	for _, s := range r.Stretches {
		a.Contents = append(a.Contents, archiveRange{s.FirstRevision, pointTime(s.FirstTime), s.LastRevision, pointTime(s.LastTime)})
		a.Bytes += s.Bytes
	}
	if t := r.Trial; t != nil {
		a.Trial = &archiveCheck{wholeSecond(t.Time), t.Revision, t.Failure}
	}
}

// memberArchive is a member's endpoint and its --archive.
type memberArchive struct{ endpoint, place string }

// checkLocations adds a failure for each member with a different --archive. While it leads, changes are archived
// elsewhere or not at all.
func (a *archiveState) checkLocations(places []memberArchive) {
	for _, p := range places {
		switch p.place {
		case a.Place:
		case "":
			a.Failures = append(a.Failures, archiveFailure{Endpoint: p.endpoint, Error: "it has no --archive, so nothing is archived while it is the leader; start all members with the same"})
		default:
			a.Failures = append(a.Failures, archiveFailure{Endpoint: p.endpoint, Error: fmt.Sprintf("its --archive is %s; start all members with the same", p.place)})
		}
	}
}

// lastRestorable returns the last revision that can be restored, or 0 if the contents are not known. It is less
// than Revision if the archive has a gap.
func (a *archiveState) lastRestorable() (revision int64) {
	for _, c := range a.Contents {
		revision = max(revision, c.LastRevision)
	}
	return revision
}

// pointTime is the time of a restore point, in Unix nanoseconds.
type pointTime int64

func (p pointTime) String() string { return timetext.Point(time.Unix(0, int64(p))) }

// MarshalText writes whole seconds, which scripts expect here. It rounds up, so that the time includes the restore point.
func (p pointTime) MarshalText() ([]byte, error) {
	return timetext.Local(timetext.RoundUp(time.Unix(0, int64(p)), time.Second)).MarshalText()
}

// wholeSecond returns a time that is no restore point, and so is printed without a fraction.
func wholeSecond(nanoseconds int64) pointTime {
	return pointTime(nanoseconds - nanoseconds%int64(time.Second))
}

// print writes the state as sentences: how far the archive reaches, which
// members have trouble with it, what can be restored, and the last restore
// test.
func (a *archiveState) print(cmd *cobra.Command) error {
	s, out := &terminal.Writer{Out: cmd.OutOrStdout()}, terminal.ScreenOf(cmd, cmd.OutOrStdout())
	extent := "has everything"
	if len(a.Contents) > 1 {
		extent = "has only the ranges below,"
	}
	switch last := a.lastRestorable(); {
	case a.Revision == 0:
		s.Printf("Nothing is known to be in the archive in %s yet. The cluster is at revision %d.\n", out.Text(a.Place), a.Latest)
	case last > 0 && last < a.Revision:
		s.Printf("The archive in %s lacks changes after revision %d. "+
			"What follows can be restored from the next %s, which is written within ten minutes.\n",
			out.Text(a.Place), last, "base backup")
	case a.Revision >= a.Latest:
		s.Printf("The archive in %s %s up to revision %d.\n", out.Text(a.Place), extent, a.Revision)
	default:
		s.Printf("The archive in %s %s up to revision %d of %s. The cluster is at revision %d.\n", out.Text(a.Place), extent, a.Revision, a.Time, a.Latest)
	}
	for _, f := range a.Failures {
		since := ""
		if f.Since != 0 {
			since = " since " + f.Since.String()
		}
		s.Printf("%s has trouble with it%s: %s\n", f.Endpoint, since, out.Text(f.Error))
	}
	for _, c := range a.Contents {
		s.Printf("Every revision from %d to %d can be restored, from %s to %s.\n", c.FirstRevision, c.LastRevision, c.FirstTime, c.LastTime)
	}
	if a.Bytes > 0 {
		s.Printf("It takes %s.\n", shell.Size(a.Bytes))
	}
	switch t := a.Trial; {
	case t == nil:
	case t.Failure == "":
		s.Printf("At %s it was compared with the store, and had the same keys, leases, users and roles.\n", t.Time)
	default:
		s.Printf("At %s it was compared with the store, and failed: %s\n", t.Time, out.Text(t.Failure))
	}
	return s.Err
}
