package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/cluster/health"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/shell"
)

const (
	votersUnaffected = " That does not affect the voters."

	// adviceRecover replaces adviceNoQuorum where "holdfast recover" works.
	adviceRecover = adviceBringBack + adviceCompareSurvivors +
		"Make sure that the lost members stay down. " +
		"Until they meet the recovered one, they can acknowledge writes.\n" +
		"Stop only the survivor with the highest index, voter or observer. As its user and with its settings, run " +
		"\"holdfast recover\" there, and start it. The others rejoin. Writes that it lacks are lost."
	adviceRecoverInstead = "If the restore fails, put the old data of the best survivor back. With its settings, run " +
		"\"holdfast recover --discard-newer\" there, and start it. {highest}"
	// adviceRecoverBehindArchive is for two sites, where a restore leaves the old site able to serve for good.
	adviceRecoverBehindArchive = adviceBringBack +
		"Only if they are lost for good, make sure that they stay down, and take one of the next two steps. " +
		"The archive reaches revision {archived}, but {name}, the best survivor that answers, " +
		"is at revision {revision}.\n" +
		"Stop only that survivor. As its user and with its settings, run \"holdfast recover --discard-newer\" there, " +
		"and start it. The others rejoin, and so does the old site when it returns. The cluster loses the " +
		"acknowledged writes after revision {revision}, which stay in the archive. {highest}\n" +
		"Or, if the cluster must have those writes, use the archive. A restore does not stop the old site, so empty " +
		"its members before they start again. It also leaves the observers as observers, until you change their " +
		"roles. Stop all survivors, move their data directories away and keep them. Restore one member, with " +
		"--encryption-key if it has one. Start it, then let the others join empty: " +
		"\"holdfast restore ARCHIVE --data-dir=DIRECTORY\"."
	adviceOnlyObservers = "Only observers answer. If they are merely cut off, the voters still serve. "

	adviceStaleObservers = "The voters may have been bootstrapped again or restored, and the only copy of the " +
		"earlier data may be at {stale}. If the voters have merely started without their volumes, stop them, and " +
		"start them with these. Otherwise take one of the next two steps.\n" +
		"To keep the data of the voters, stop {stale}. Move the data there away and keep it, and start again. " +
		"An empty member joins by itself.\n" +
		"To keep the earlier data, stop all other members, and move their data away. Stop one observer with the " +
		"earlier data, run \"holdfast recover\" there, and start all members. What the voters have acknowledged " +
		"since they began anew is lost."

	adviceStopOneRecovery = "keep the side whose writes matter more. Stop every member of the other side, observers " +
		"too. Move the data of each away and keep it, and start them again. They join empty."
	// A recovered member reports only that another cluster answers, and not which history that has.
	adviceForeignAfterRecovery = "The data of {recovered} was recovered. If the other side is the old site, " +
		"stop its members now, because what they acknowledge is lost. " +
		"Start them when both sides reach each other, and they rejoin.\n" +
		"If the other side was recovered too, " + adviceStopOneRecovery + "\nIn any other case: "
)

// siteConditions are about observers and recoveries. A fault of an observer is only a warning.
var siteConditions = []Condition{
	{"old-site-runs", Error,
		"The cluster was recovered at {recovered}, but the old history still runs at {old}. Writes there are lost.",
		"If the cluster was restored or bootstrapped again after that recovery, stop {recovered}, and check again. " +
			"Otherwise stop {old} now, and point all clients at the recovered members.\n" +
			"Start the stopped members when both sides reach each other. " +
			"Those of the old site keep their files in removed/, and rejoin. Then check again: \"holdfast status\"."},
	{"two-recoveries", Error,
		"The cluster was recovered twice, and clients may write to both: {one} and {other} have different histories.",
		"Neither side stops by itself, so " + adviceStopOneRecovery + " Then check again: \"holdfast status\"."},
	{"recovery-planned", Warning,
		"The next start with {path} recovers the cluster from revision {revision}. " +
			"The other members then discard their data.",
		"Start the member only if the lost members stay down. Otherwise withdraw the plan, as the member's user and " +
			"with its settings: \"holdfast recover --cancel\"."},
	{"directory-replaced", Warning, "A recovery at another member has replaced the history in {path}.",
		"Start the member with --peers. It keeps its files in removed/, and rejoins by itself. Without a peer list, " +
			"move the directory away, and add the member to the recovered cluster. Only if all recovered members are " +
			"gone for good, remove the file REPLACED from the directories of the others."},
	{"one-copy", Warning, "After the recovery, only {name} has the data.",
		"Start the other members of the peer list; they copy it by themselves. If there are none, take a backup now."},
	{"newcomer-disk-full", Warning, "The disk of the joining member at {urls} is too full for the data ({cause}).",
		"Free up space there or enlarge the disk. The member then joins by itself. If its data directory has the " +
			"folder removed/, move that to another disk. Do not delete it while only one member has the data."},
	{"observer-silent", Warning, "The observer {name} does not answer: {cause}." + votersUnaffected,
		"Start it, or check its log and the network.\n{remedy:remove}"},
	{"observer-cut-off", Warning, "The observer {name} has no leader, and its data is {lag} old." + votersUnaffected,
		"Check the network between it and the voters, in both directions, at the ports of their peer URLs. " +
			"Until then it answers only serializable reads."},
	{"observer-stalled", Warning, "The observer {name} cannot serve: {reason}." + votersUnaffected,
		"Check its disk for space and errors, and the load of its machine. It then catches up by itself."},
	{"observer-behind", Warning, "The observer {name} is {lag} behind." + votersUnaffected,
		"Check its disk, its CPU and its link to the leader. A recovery from it would lose the writes that it lacks."},
	{"observer-link-cut", Warning, "The link between the observer {name} and {other} does not work." + votersUnaffected,
		"Check the network and the firewalls between the machines, in both directions, at their peer ports."},
	{"observer-disk-space", Warning, "Only {free} are free on the disk of the observer {name}." + votersUnaffected,
		"Free up space or enlarge the disk: below {reserve} the observer falls behind and sends its clients away. " +
			"If the disk cannot grow, delete keys and compact, and then replace the observer by an empty one."},
}

// observerLagLimit is the lag above which an observer is reported. A healthy one has well under a second.
const observerLagLimit = 10 * time.Second

// observes reports whether the member with an id is an observer. etcd's API shows one as a learner.
func (f *facts) observes(id uint64) bool {
	for _, r := range f.overview.GetMembers() {
		if r.GetMember().GetId() == id {
			return r.Member.IsObserver
		}
	}
	return slices.ContainsFunc(f.endpoints, func(m *endpointState) bool {
		return m.id == id && m.metrics.on("holdfast_is_observer") ||
			m.metrics.on("holdfast_peer_is_observer", "To", fmt.Sprintf("%x", id))
	})
}

// hasObservers reports whether any member is an observer.
func (f *facts) hasObservers() bool {
	return slices.ContainsFunc(f.members, func(m *pb.Member) bool { return f.observes(m.ID) })
}

// withoutObservers returns the members that vote, or are meant to.
func (f *facts) withoutObservers(members []*endpointState) []*endpointState {
	return slices.DeleteFunc(slices.Clone(members), func(m *endpointState) bool { return f.observes(m.id) })
}

// ObstacleToVote says why a member could store no more data as a voter, or is empty. An observer ignores its quota,
// so nothing else shows that before its promotion. A member without a report has no known obstacle.
func ObstacleToVote(r *holdfastpb.MemberReport) string {
	m := &endpointState{metrics: parseMetrics(r.GetMetrics())}
	live, quota := m.metrics.value("holdfast_live_bytes"), m.metrics.value("etcd_server_quota_backend_bytes")
	switch {
	case quota > 0 && live >= quota:
		return fmt.Sprintf("it has %s of live data, and its --quota-backend-bytes allows %s",
			shell.Size(int64(live)), shell.Size(int64(quota)))
	case m.diskIsFull():
		return "its disk is full"
	}
	return ""
}

// observerLag returns for how long an observer has not had all that the leader has.
func (m *endpointState) observerLag() time.Duration {
	return time.Duration(m.metrics.value("holdfast_observer_lag_seconds") * float64(time.Second))
}

// addSilentObserver reports a member that does not run, if it is an observer and the voters do without it.
func (f *facts) addSilentObserver(r *findingList, member *pb.Member, cause string) (added bool) {
	if !f.observes(member.ID) || !f.hasQuorum() {
		return false
	}
	r.add("observer-silent", "name", nameOf(member), "cause", cause, "id", fmt.Sprintf("%x", member.ID),
		"other", "", reportedReason, f.whyNoStatus(member))
	return true
}

// checkObservers reports the most basic fault of each observer that answers.
func (f *facts) checkObservers(r *findingList, members []*endpointState) {
	for _, m := range members {
		if !f.observes(m.id) {
			continue
		}
		name, fault, lag := f.nameAt(m), m.fault(), m.observerLag()
		behind := int64(highestApplied(members) - m.status.RaftAppliedIndex)
		switch {
		case m.cannotServe():
			r.add("observer-stalled", "name", name, "reason", health.State{Fault: fault}.Reason())
		case !f.hasQuorum(): // the fault is the cluster's
		case m.status.Leader == 0:
			r.add("observer-cut-off", "name", name, "lag", formatAge(lag))
		case lag > observerLagLimit:
			r.add("observer-behind", "name", name, "lag", formatAge(lag))
		case behind > f.limits.Lag:
			r.add("observer-behind", "name", name, "lag", fmt.Sprint(behind, " entries"))
		default:
			for _, other := range members {
				if m.hasLost(other) && other.hasLost(m) && !m.opposes(other) && other.status.Leader != 0 {
					r.add("observer-link-cut", "name", name, "other", f.nameAt(other))
				}
			}
		}
	}
}

// describeMarks names the peer lists whose marks differ from the roles, or is empty. That is no finding: the operator
// corrects the lists with a rolling restart, and waits for a healthy cluster at each step. A learner is on its way to a
// role, and is left out.
func (f *facts) describeMarks(members []*endpointState) string {
	holders := map[string][]string{}
	for _, m := range members {
		var unmarked, marked []string
		for _, member := range f.members {
			in := func(list []string) bool {
				return slices.ContainsFunc(member.PeerURLs, func(u string) bool { return slices.Contains(list, u) })
			}
			switch hasMark := in(m.details.GetMarkedPeers()); {
			case hasMark && !member.IsLearner:
				marked = append(marked, nameOf(member))
			case !hasMark && in(m.details.GetPeers()) && f.observes(member.ID):
				unmarked = append(unmarked, nameOf(member))
			}
		}
		var parts []string
		if slices.Sort(marked); marked != nil {
			parts = append(parts, enumerate(marked)+english.PluralWord(len(marked), " votes", " vote")+" with a mark")
		}
		if slices.Sort(unmarked); unmarked != nil {
			verb := english.PluralWord(len(unmarked), " observes", " observe")
			parts = append(parts, enumerate(unmarked)+verb+" without a mark")
		}
		if text := strings.Join(parts, "; "); text != "" {
			holders[text] = append(holders[text], f.nameAt(m))
		}
	}
	if len(holders) == 0 {
		return ""
	}
	var lists []string
	for _, text := range slices.Sorted(maps.Keys(holders)) {
		names := enumerate(slices.Sorted(slices.Values(holders[text])))
		if len(holders[text]) == len(members) {
			names = "every member that answers"
		}
		lists = append(lists, "in the list of "+names+", "+text)
	}
	return strings.Join(lists, "; ") + "; give the mark :observer to exactly the observers"
}

// recoveries returns how many recoveries have made the member's history. m may be nil.
func (m *endpointState) recoveries() uint32 {
	if m == nil {
		return 0
	}
	return m.details.GetRecoveries()
}

// reporter returns the member whose overview the facts rest on, or nil.
func (f *facts) reporter() *endpointState { return f.stateOf(f.overview.GetHeader().GetMemberId()) }

// checkCopies reports a recovered cluster in which no second member has fetched the store yet.
func (f *facts) checkCopies(r *findingList) {
	if m := f.reporter(); m.recoveries() == 0 || len(m.details.Peers) == 1 { // one member may be all that is wanted
		return
	}
	copies := slices.DeleteFunc(slices.Clone(f.members), func(member *pb.Member) bool {
		if m := f.stateOf(member.ID); m != nil {
			return m.status.RaftAppliedIndex == 0
		}
		return member.IsLearner && len(member.ClientURLs) == 0
	})
	if len(copies) == 1 {
		r.add("one-copy", "name", nameOf(copies[0]))
	}
}

// canRecover reports whether "holdfast recover" works on a survivor, which may be nil. The releases that lack the
// command also lack the gauge.
func (f *facts) canRecover(m *endpointState) bool {
	if m == nil || !f.overview.GetPeerList() || f.quarantineBlocksElection() {
		return false
	}
	_, hasCommand := m.metrics.get("holdfast_is_observer")
	state := f.overview.GetFollowState()
	return hasCommand && state != "following" && state != "broken"
}

// describeRecoveries says how often the cluster was recovered. It is empty if it never was.
func (f *facts) describeRecoveries() string {
	count := f.reporter().recoveries()
	if count == 0 {
		return ""
	}
	return shell.Count(int64(count), "time") + " from one survivor; \"holdfast events\" has those of the last week"
}
