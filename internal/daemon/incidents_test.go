package daemon_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/membertest"
)

// night is a cluster with passwords in which incidents are staged.
type night struct {
	*membertest.Cluster
	expected []expectedEvent
}

// expectedEvent is a sentence that the record must have at some time.
type expectedEvent struct {
	pattern  string
	from, to time.Time
}

func (n *night) must(_ any, err error) {
	n.T.Helper()
	if err != nil {
		n.T.Fatal(err)
	}
}

// connect returns a client of a user, who has a machine of that name, and what events call the two.
func (n *night) connect(user string, to *membertest.Member) (client *clientv3.Client, who string) {
	host := n.Net.Host(user)
	if host.IP.IsLoopback() {
		host.IP = net.IPv4(10, 0, user[0], user[1])
	}
	dial := func(ctx context.Context, address string) (net.Conn, error) { return host.Dial(ctx, "tcp", address) }
	client, err := membertest.Connect(n.T, clientv3.Config{Endpoints: membertest.Endpoints(to), Username: user,
		Password: "password", DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)}})
	n.must(nil, err)
	return client, "user " + user + " at " + host.IP.String()
}

// expect notes an event that must be recorded within some seconds from now.
func (n *night) expect(seconds time.Duration, pattern string, args ...any) {
	now := time.Now().Truncate(time.Millisecond)
	n.expected = append(n.expected, expectedEvent{fmt.Sprintf(pattern, args...), now, now.Add(seconds * time.Second)})
}

// nextPeriod waits until a new period of the record has begun.
func (n *night) nextPeriod() {
	time.Sleep(time.Until(time.Now().Truncate(10 * time.Second).Add(11 * time.Second)))
}

func beginNight(t *testing.T) *night {
	n := &night{Cluster: membertest.NewCluster(t, 3, "--heartbeat-interval=100", "--election-timeout=1000")}
	for _, m := range n.Members {
		m.Options.Sizes.SegmentBytes, m.Options.Sizes.MemTableBytes,
			m.Options.Sizes.FlushLogBytes = 1<<20, 8<<20, 16<<20
	}
	n.Start(n.Members...)
	admin, ctx := n.Client(n.Leader()), t.Context()
	for _, user := range []string{"root", "leaker", "lister", "cleaner", "watcher", "guest"} {
		n.must(admin.UserAdd(ctx, user, "password"))
		n.must(admin.RoleAdd(ctx, user))
		n.must(admin.UserGrantRole(ctx, user, user))
		prefix := "/"
		if user == "guest" {
			prefix = "/config/"
		}
		n.must(admin.RoleGrantPermission(ctx, user, prefix, clientv3.GetPrefixRangeEnd(prefix),
			clientv3.PermissionType(clientv3.PermReadWrite)))
	}
	n.must(admin.AuthEnable(ctx))
	n.nextPeriod()
	return n
}

func (n *night) stallDisk() {
	leader := n.Leader()
	client, _ := n.connect("root", n.Others(leader)[0])
	n.expect(3, `m\d became leader, because %s's log had stalled for \d\.\d s`, leader.Name)
	n.expect(3, `%s became unhealthy: its disk`, leader.Name)
	leader.StallDisk()
	for range 20 {
		n.Put(client, "/config/a", "secret value")
		time.Sleep(200 * time.Millisecond)
	}
	n.expect(4, `%s was healthy again`, leader.Name)
	leader.ResumeDisk()
}

func (n *night) cutLink() {
	ends := n.Others(n.Leader())
	either := "(" + ends[0].Name + "|" + ends[1].Name + ")"
	n.expect(3, `%s lost its link to %[1]s`, either)
	n.Net.Cut(ends[0].Host, ends[1].Host)
	n.Net.Cut(ends[1].Host, ends[0].Host)
	time.Sleep(4 * time.Second)
	n.expect(4, `%s had a link to %[1]s again`, either)
	n.Net.HealAll()
}

func (n *night) crash() {
	time.Sleep(3 * time.Second) // away from the end of a period, which is the member's last sign of life
	leader := n.Leader()
	n.expect(1, `%s crashed`, leader.Name)
	n.expect(1, `m\d became leader, because %s had closed its connections`, leader.Name)
	left := leader.FS.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100,
		RNG: rand.New(rand.NewPCG(1, 1))})
	leader.Kill()
	leader.FS = left // without what Kill has let it record
	time.Sleep(3 * time.Second)
	n.Start(leader)
}

func (n *night) leakKeys() {
	client, who := n.connect("leaker", n.Members[0])
	n.expect(10, `the live data grew from .* to 4.\d MB .* of m1 added \S+ MB, mostly Txn of /jobs/\* by %s`, who)
	for i := range 10 {
		var puts []clientv3.Op
		for j := range 100 {
			puts = append(puts, clientv3.OpPut(fmt.Sprint("/jobs/", i, "-", j), strings.Repeat("secret value", 350)))
		}
		n.must(client.Txn(n.T.Context()).Then(puts...).Commit())
	}
}

func (n *night) floodWithLists() {
	client, who := n.connect("lister", n.Members[1])
	n.expect(10, `the load on m2 rose to .*, mostly List of /jobs/\* by %s`, who)
	for range 6 {
		n.must(client.Get(n.T.Context(), "/jobs/", clientv3.WithPrefix()))
	}
}

func (n *night) deleteKeys() {
	client, who := n.connect("cleaner", n.Members[2])
	n.expect(10, `1000 keys were deleted at revision \d+ through m3, in one DeleteRange of /jobs/\* by %s`, who)
	n.must(client.Delete(n.T.Context(), "/jobs/", clientv3.WithPrefix()))
}

func (n *night) leakWatches() {
	client, who := n.connect("watcher", n.Members[0])
	n.expect(10, `the watches on m1 grew from 0 to 1100 .*, mostly Watch of /config/\* by %s`, who)
	stream, err := pb.NewWatchClient(client.ActiveConnection()).Watch(n.T.Context())
	n.must(nil, err)
	for i := range 1100 {
		create := &pb.WatchCreateRequest{Key: fmt.Append(nil, "/config/", i)}
		n.must(nil, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
		n.must(stream.Recv())
	}
}

func (n *night) expireLeases() {
	client, _ := n.connect("root", n.Members[0])
	n.expect(10, `110 leases expired .*, with keys such as /sessions/\*`)
	for i := range 110 {
		lease, err := client.Grant(n.T.Context(), 3)
		n.must(nil, err)
		n.must(client.Put(n.T.Context(), fmt.Sprint("/sessions/", i), "", clientv3.WithLease(lease.ID)))
	}
}

func (n *night) revokeLease() {
	client, who := n.connect("cleaner", n.Members[1])
	lease, err := client.Grant(n.T.Context(), 100)
	n.must(nil, err)
	for i := range 6 {
		var puts []clientv3.Op
		for j := range 100 {
			puts = append(puts, clientv3.OpPut(fmt.Sprint("/nodes/", i, "-", j), "", clientv3.WithLease(lease.ID)))
		}
		n.must(client.Txn(n.T.Context()).Then(puts...).Commit())
	}
	n.expect(10, `600 keys were deleted .*, mostly LeaseRevoke of /nodes/\* by %s`, who)
	n.must(client.Revoke(n.T.Context(), lease.ID))
}

// failOtherwise causes routine errors, which are no incident, and others, which must not hide those of lockOut.
func (n *night) failOtherwise() {
	client, who := n.connect("root", n.Members[1])
	ctx := n.T.Context()
	n.expect(1, `%s compacted the history to revision 2`, who)
	n.must(client.Compact(ctx, 2))
	n.expect(10, `calls failed on m2`) // only once
	n.expect(10, `calls failed on m2 .* Range of /future by .*%s; .*future revision`, who)
	for range 30 {
		_, compacted := client.Get(ctx, "/past", clientv3.WithRev(1))
		_, ended := client.Revoke(ctx, 5)
		_, future := client.Get(ctx, "/future", clientv3.WithRev(1<<40))
		if compacted == nil || ended == nil || future == nil {
			n.T.Fatal("want three errors:", compacted, ended, future)
		}
	}
}

// lockOut changes the password of a client, which goes on trying the old one.
func (n *night) lockOut() {
	root, admin := n.connect("root", n.Members[0])
	client, who := n.connect("lister", n.Members[1])
	n.expect(1, `%s changed the password of lister`, admin)
	n.expect(10, `calls failed on m2 .*, mostly Authenticate by %s; .* "authentication failed`, who)
	n.must(root.UserChangePassword(n.T.Context(), "lister", "secret"))
	for i := range 30 {
		user := "lister"
		if i%3 == 0 {
			user = "secret" // the password in the wrong field
		}
		if _, err := client.Authenticate(n.T.Context(), user, "password"); err == nil {
			n.T.Fatal("the old password works")
		}
	}
}

func (n *night) exceedLimit() {
	client, who := n.connect("leaker", n.Members[2])
	n.expect(10, `m3 refused 12 calls .*, mostly Txn of /jobs/a by %s`, who)
	for range 12 {
		reads := slices.Repeat([]clientv3.Op{clientv3.OpGet("/jobs/a")}, 200)
		if _, err := client.Txn(n.T.Context()).Then(reads...).Commit(); err == nil {
			n.T.Fatal("a transaction may have 200 operations")
		}
	}
}

// mustHaveEvent waits until the events of a cluster contain a text.
func mustHaveEvent(c *membertest.Cluster, client *clientv3.Client, text string) {
	c.Eventually("the event "+text, func(ctx context.Context) error {
		story, err := holdfastpb.NewBrowseClient(client.ActiveConnection()).Events(ctx, &holdfastpb.EventsRequest{})
		if err == nil && !strings.Contains(story.String(), text) {
			return fmt.Errorf("the events are %v", story)
		}
		return err
	})
}

// operate does what an administrator does.
func (n *night) operate() {
	client, who := n.connect("root", n.Members[0])
	ctx, maintenance := n.T.Context(), pb.NewMaintenanceClient(client.ActiveConnection())
	n.expect(1, `%s granted the role root to leaker`, who)
	n.must(client.UserGrantRole(ctx, "leaker", "root"))
	n.expect(2, `%s added a member`, who)
	n.expect(2, `the member at http://%s was added as a learner`, `\S+`)
	n.expect(2, `the alarm NOSPACE of member 7 was raised`)
	added, err := client.MemberAddAsLearner(ctx, []string{"http://" + n.Members[0].FreeAddress()})
	n.must(nil, err)
	n.must(maintenance.Alarm(ctx,
		&pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 7, Alarm: pb.AlarmType_NOSPACE}))
	time.Sleep(2 * time.Second)
	n.expect(2, `was removed from the cluster`)
	n.expect(2, `the alarm NOSPACE of member 7 was cleared`)
	n.expect(2, `%s cleared an alarm`, who)
	n.expect(2, `%s stored a backup`, who)
	n.must(client.MemberRemove(ctx, added.Member.ID))
	n.must(client.AlarmDisarm(ctx, &clientv3.AlarmMember{}))
	cluster := holdfastpb.NewClusterClient(client.ActiveConnection())
	parts, err := all(cluster.Backup(ctx, &holdfastpb.BackupRequest{}))
	n.must(nil, err)
	n.must(cluster.ConfirmBackup(ctx, &holdfastpb.ConfirmBackupRequest{Mark: parts[0].Mark}))
}

// After a series of incidents and a restart of all members, the record names each cause, time and culprit once.
func TestIncidents(t *testing.T) { membertest.Virtual(t, testIncidents) }

func testIncidents(t *testing.T) {
	n := beginNight(t)
	for _, stage := range []func(){n.stallDisk, n.cutLink, n.crash, n.leakKeys, n.floodWithLists, n.deleteKeys,
		n.revokeLease, n.failOtherwise, n.lockOut, n.exceedLimit, n.leakWatches, n.expireLeases, n.operate} {
		stage()
		n.nextPeriod()
	}
	for _, m := range n.Members {
		m.Stop()
	}
	time.Sleep(6 * time.Hour)
	n.Start(n.Members...)
	root, _ := n.connect("root", n.Leader())
	browse := holdfastpb.NewBrowseClient(root.ActiveConnection())
	n.checkStory(browse)
	n.checkPermissions(root)
	if metrics := page(t, "http://"+n.Members[0].ClientAddress+"/metrics"); !strings.Contains(metrics,
		"\nholdfast_backup_time_seconds 9.4") { // virtual time begins in the year 2000
		t.Error("the time of the backup has not survived the restart")
	}

	for _, m := range n.Others(n.Leader()) {
		m.Stop()
	}
	time.Sleep(5 * time.Second)
	story, err := browse.Events(t.Context(), &holdfastpb.EventsRequest{})
	if len(story.GetGaps()) != 2 || !strings.Contains(story.String(), "no working links to a majority") {
		t.Errorf("without a quorum: %v, %v", story, err)
	}
}

func (n *night) checkStory(browse holdfastpb.BrowseClient) {
	t := n.T
	story, err := browse.Events(t.Context(), &holdfastpb.EventsRequest{})
	n.must(nil, err)
	defer func() { // after the errors, so that a summary of the log shows those
		for _, e := range story.Events {
			t.Log(time.UnixMilli(e.Time).UTC().Format("15:04:05.0"), e.Text)
		}
	}()
	if len(story.Gaps) > 0 || strings.Count(story.String(), "was killed") != 1 {
		t.Errorf("want one crash and no gap: %v", story.Gaps)
	}
	if strings.Contains(story.String(), `"restored"`) {
		t.Error("a start counts as a restore")
	}
	for _, want := range n.expected {
		found, pattern := 0, regexp.MustCompile(want.pattern)
		for _, e := range story.Events {
			inTime := e.Time >= want.from.UnixMilli() && e.Time <= want.to.UnixMilli()
			if e.Until != 0 { // a burst begins with its period
				inTime = e.Time >= want.from.Truncate(10*time.Second).UnixMilli() && e.Until <= want.to.UnixMilli()
			}
			if inTime && pattern.MatchString(e.Text) {
				found++
			}
		}
		if found != 1 {
			t.Errorf("%d events from %v to %v match %s", found, want.from, want.to, want.pattern)
		}
		_, who, byClient := strings.Cut(want.pattern, " by user ")
		if !byClient {
			continue
		}
		who, _, _ = strings.Cut(who, ";")
		then := want.from.UnixMilli()
		load, err := browse.Load(t.Context(), &holdfastpb.LoadRequest{Since: then, Until: then + 1})
		n.must(nil, err)
		first := load.Clients[0]
		if first.User+" at "+first.Address != who || strings.Contains(load.String(), "secret") {
			t.Errorf("at %v, want %s first and no value: %v", want.from, who, load)
		}
	}
}

// checkPermissions checks that a user without the role root learns nothing about other clients and their keys.
func (n *night) checkPermissions(root *clientv3.Client) {
	t := n.T
	guest, _ := n.connect("guest", n.Members[1])
	browse := holdfastpb.NewBrowseClient(guest.ActiveConnection())
	if _, err := browse.Events(t.Context(), &holdfastpb.EventsRequest{}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("a guest asks for events: %v", err)
	}
	load, err := browse.Load(t.Context(), &holdfastpb.LoadRequest{})
	n.must(nil, err)
	forbidden := func(c *holdfastpb.ClientLoad) bool {
		return c.User+c.Address != "" || !strings.HasPrefix(string(c.Key), "/config/")
	}
	if len(load.Clients) == 0 || len(load.Slowest) > 0 || slices.ContainsFunc(load.Clients, forbidden) {
		t.Errorf("a guest sees %v and %v", load.Clients, load.Slowest)
	}
	for _, client := range []*clientv3.Client{root, guest} {
		overview, err := holdfastpb.NewOverviewClient(client.ActiveConnection()).Get(t.Context(),
			&holdfastpb.OverviewRequest{})
		n.must(nil, err)
		if sees := len(overview.Incidents.GetEvents()) > 0; sees != (client == root) {
			t.Errorf("the overview of %s has the incidents %v", client.Username, overview.Incidents)
		}
		kinds := map[string]int{}
		for _, e := range overview.Incidents.GetEvents() {
			kinds[e.Kind]++
		}
		for kind, topics := range map[string]int{"crashed": 1, "errors": 2, "deletions": 2, "outage": 0} {
			if client == root && kinds[kind] != topics {
				t.Errorf("want %d incidents of the kind %s: %v", topics, kind, overview.Incidents)
			}
		}
	}
}
