package doctor

import (
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/holdfastpb"
)

// Only backups that had a schedule can be overdue, and not for ever.
func TestBackupsOverdue(t *testing.T) {
	for name, c := range map[string]struct {
		hours   []int64
		now     int64
		overdue bool
	}{
		"none":            {nil, 100, false},
		"by hand":         {[]int64{0, 1, 30, 35, 100}, 200, false},
		"daily, late":     {[]int64{0, 24, 48, 72}, 72 + 26, false},
		"daily, stopped":  {[]int64{48, 0, 72, 24}, 72 + 37, true},
		"daily, given up": {[]int64{0, 24, 48, 72}, 72 + 9*24, false},
		"a weekend":       {[]int64{0, 72, 96, 120, 144, 168}, 168 + 71, false},
		"one extra":       {[]int64{0, 24, 48, 50, 72, 96}, 96 + 40, true},
	} {
		for i := range c.hours {
			c.hours[i] *= 3600
		}
		if _, _, overdue := backupsOverdue(c.hours, time.Unix(c.now*3600, 0)); overdue != c.overdue {
			t.Errorf("%s: overdue is %v", name, overdue)
		}
	}
}

// Loopback URLs are a mistake as soon as one member is on another machine.
func TestLoopbackBesideOtherMachine(t *testing.T) {
	f := factsOf(&probe{memberList: []*pb.Member{
		{Name: "m1", PeerURLs: []string{"http://localhost:2380"}, ClientURLs: []string{"http://localhost:2379"}},
		{Name: "m2", PeerURLs: []string{"http://192.0.2.1:2380"}},
	}})
	r := &findingList{}
	f.checkAddresses(r)
	expect(t, inWords(r), "peer-localhost",
		"The member m1 has the peer URL http://localhost:2380, which only members on the same machine reach.")
	expect(t, inWords(r), "advertised-localhost",
		"The member m1 advertises http://localhost:2379 to clients, which works only for clients on the same machine.")
}

// The backups of all members count together, and only while the time of the last one is known.
func TestBackupsStopped(t *testing.T) {
	last, overview := time.Now().Unix()-3*3600, &holdfastpb.OverviewResponse{}
	for i, times := range [][]int64{{last - 3*3600, last - 3600}, {last - 2*3600, last}} {
		id := uint64(i + 1)
		status, _ := proto.Marshal(&pb.StatusResponse{Header: &pb.ResponseHeader{MemberId: id}, Leader: 1})
		overview.Members = append(overview.Members, &holdfastpb.MemberReport{Status: status,
			Member:  &holdfastpb.Member{Id: id, Name: fmt.Sprint("m", id)},
			Details: &holdfastpb.MemberDetails{BackupTimes: times}})
	}
	overview.Header = &holdfastpb.ResponseHeader{MemberId: 1}
	absent(t, Summarize(overview, nil).Findings, "backups-stopped")
	overview.Members[1].Metrics = fmt.Sprintln("holdfast_backup_time_seconds", last)
	expect(t, Summarize(overview, nil).Findings, "backups-stopped",
		"Backups were stored every 1.0 hours, but the last one is 3.0 hours old.")
}
