package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/cluster/quorum"
	"holdfast/internal/feature/diagnose/remedy"
)

// The advice for the situations of docs/operations/troubleshooting.md. A line is a step. A test compares the steps with that page.
const (
	adviceNobodyAnswers = "Check that --endpoints lists all members, and that no firewall blocks them. " +
		"Start stopped members with their data directories, then check again: \"holdfast status\".\n" +
		"If a member does not start, read its log and check its files: \"holdfast doctor --data-dir=DIRECTORY\". " +
		"One that waits to rejoin after a recovery still has its old data, in place or in removed/. " +
		"Only if all recovered members are gone for good, put that back and remove its file REPLACED.\n" +
		"{remedy:restore}"

	// A survivor cannot tell dead members from a partition, so the steps that rule out a partition come first.
	adviceBringBack = "Bring {missing} back: start stopped members with their data directories, and check the network. " +
		"They may still be serving behind a partition. " + adviceAskNewAddress +
		"Then check again: \"holdfast status\".\n"
	adviceNoSoundSurvivor = adviceBringBack +
		"Every member that answers is in quarantine, and cannot start a new cluster.\n{remedy:restore}"
	adviceCompareSurvivors = "Only if they are lost for good, compare the raft index of all survivors " +
		"while they run. {highest}\n"
	adviceNoQuorum = adviceBringBack + adviceCompareSurvivors +
		"Stop all survivors, and make sure that the lost members stay down.\n" +
		"Start the survivor with the highest index once with --force-new-cluster. Writes that only the lost members had are lost.\n"
	adviceNewerArchive = adviceBringBack +
		"Only if they are lost for good, use the archive. It reaches revision {archived}, but {name}, the best survivor that answers, " +
		"is at revision {revision}. A new cluster from that member would lose acknowledged writes.\n" +
		"Stop all survivors, move their data directories away and keep them. Make sure that the lost members stay down.\n" +
		"Restore one member, with --encryption-key if it has one. Start it, then let the others join empty: " +
		"\"holdfast restore ARCHIVE --data-dir=DIRECTORY\".\n"
	adviceForceInstead = "If the restore fails, start the best survivor once with its old data " +
		"and --force-new-cluster. {highest}"
	adviceGrowAgain      = "Remove that flag, and add members with empty data directories: \"holdfast member add NAME --learner --peer-urls=URL\"."
	adviceGrowAgainPeers = "Remove that flag, and start the other members of --peers with empty data directories, never with their old data. They join by themselves."

	adviceMemberDown = "Start {name} again with its data directory. If it runs, check its log and the network. " +
		adviceAskNewAddress + "Then check again: \"holdfast status\".\n"
	adviceLostDisk  = "{remedy:rejoin}\n{remedy:replace}"
	adviceLostFiles = remedy.AskOthers + "\n" + adviceLostDisk + "\n{remedy:restore}"
	adviceSaveStore = "If the log of a sole member is lost, its store may be newer than any backup. " +
		"\"holdfast snapshot export --without-log {path} FILE\" saves it for \"holdfast snapshot restore\".\n"
	adviceUnlisted = "{name} is no longer in the peer list, so the leader removes it after --peers-remove-after. Stop no other member until then.\n" +
		"If it was taken out by mistake, list it again and start it. " +
		"If it only has a new address, add that to --endpoints, and check again."

	adviceTwoClusters = "Find out which side has the right data; it need not be the majority. Stop the members of " +
		"the other side, and start them with their right data directories, as on a volume that was not mounted. " +
		"If these are lost, move the wrong ones away, and treat the disks as lost. " +
		"Then check again: \"holdfast status\"."
	adviceFinishRestore = "If you are restoring the cluster, stop the members that this restore has left out, move " +
		"their data away, and restore all of them from the same snapshot. With --peers, start them empty instead. " +
		"Otherwise take the next step.\n"
	adviceRestoreAll = "The data of {restored} began with a restore. If you are restoring the cluster to that data, " +
		"stop the members of the other side, move their data away, and restore all of them from the same snapshot. " +
		"With --peers, start them empty instead. Otherwise take the next step.\n"

	adviceRepair     = "{remedy:repair}"
	adviceAskAnother = "It cannot check a password in that state, so ask another member.\n" + adviceRepair
	adviceAlone      = "There is no other member to fetch the data from.\n{remedy:restore}"
	adviceOnlyVoter  = "A repair needs another voter. The manual says how an observer takes over."
	adviceFenced     = "Point clients at the cluster that has taken over. Do not disarm the alarm, or both clusters accept writes.\n" +
		"To see which one has taken over, and whether failback is possible, ask the Holdfast cluster: \"holdfast follow status --endpoints=HOLDFAST\"."
	adviceSourceSilent = "Start the source again, or correct the network or the --follow flags. \"holdfast follow status\" shows the error.\n" +
		"Only if the source is lost for good, make sure that all its members stay stopped, and take over: \"holdfast follow cutover --source-is-lost\"."

	adviceAlarmClears = " The alarm then clears itself within a minute."
	adviceNoSpace     = "Free space on the member's disk or enlarge it, or delete keys and compact." + adviceAlarmClears
	adviceNoFiles     = "The member cannot create files. Free inodes (df -i) or space on the disks of its data directory and of --wal-dir." + adviceAlarmClears
	adviceQuota       = "The keys and values take {live}, and the quota is {quota}. " +
		"Delete keys until they take less than {target}, " +
		"or raise --quota-backend-bytes above {needed} on every member." + adviceAlarmClears
	adviceDisarm       = "No member has this ID, so freeing space does not clear the alarm.\n{remedy:disarm}"
	adviceHasSpace     = "The member has space now, so the alarm clears itself within a minute."
	adviceLargeRequest = "A request did not fit into the quota of {quota}. The alarm clears itself within a minute. " +
		"If it returns, delete keys or raise --quota-backend-bytes on every member."
	adviceHistory = "The keys and values take {live}; the rest of the store is history. " +
		"Enlarge the disk, or look for a mistaken deletion first: \"holdfast events --incidents\".\n" +
		"{remedy:discard-history}\n" +
		"The alarm then clears itself within a minute. If it stays, delete keys and compact again, or enlarge the disk."
	adviceRetention = "\n{remedy:limit-history}"

	adviceAskAsRoot = "Ask as a user with the role root: \"holdfast status --user=root\"."

	advicePeerCertificate = "Replace the file of --peer-cert-file; the member reloads it without a restart."
	advicePeersExpired    = "Members refuse each other's expired certificates. On every member, replace the file of --peer-cert-file if it has expired; " +
		"a running member reloads it without a restart."
)

// nameOf returns the name of a member, or its id if it has never run.
func nameOf(m *pb.Member) string { return cmp.Or(m.Name, fmt.Sprintf("%x", m.ID)) }

// member returns the member with an id, or nil.
func (f *facts) member(id uint64) *pb.Member {
	if i := slices.IndexFunc(f.members, func(m *pb.Member) bool { return m.ID == id }); i >= 0 {
		return f.members[i]
	}
	return nil
}

// nameByID returns the name of the member with an id, or the id if there is no such member.
func (f *facts) nameByID(id uint64) string { return nameOf(cmp.Or(f.member(id), &pb.Member{ID: id})) }

// nameAt returns the name of the member at an endpoint, or the endpoint if that is unknown.
func (f *facts) nameAt(m *endpointState) string {
	if member := f.member(m.id); member != nil {
		return nameOf(member)
	}
	return m.endpoint
}

// namesByEndpoint returns the name of the member at each endpoint. An endpoint that stands for several members has
// none: they may all advertise a gateway, or localhost. A cluster's only member needs no name.
func (f *facts) namesByEndpoint() map[string]string {
	if f.forConsole || len(f.members) < 2 {
		return nil
	}
	names := map[string]string{}
	for _, m := range f.endpoints {
		shares := func(other *endpointState) bool { return other.host == m.host && other.id != m.id }
		if !slices.ContainsFunc(f.endpoints, shares) {
			names[m.endpoint] = f.member(m.id).GetName()
		}
	}
	return names
}

// enumerate returns "a", "a and b", or "a, b and c".
func enumerate(words []string) string { return english.WordSeries(words, "and") }

// addNoQuorum adds the finding id, with the steps to recover from a lost majority as its advice. They name the missing members,
// the survivor with the most complete log, and members in quarantine (with damaged data), which must not be used. pairs are
// further placeholders and their values.
func (f *facts) addNoQuorum(r *findingList, id string, pairs ...string) {
	advice := adviceNoQuorum + adviceGrowAgain
	if f.overview.GetPeerList() {
		advice = adviceNoQuorum + adviceGrowAgainPeers
	}
	var quarantined, unreported []string
	for _, m := range f.members {
		if state := f.stateOf(m.ID); state == nil && f.runs(m) {
			unreported = append(unreported, nameOf(m))
		} else if state != nil && state.quarantined() {
			quarantined = append(quarantined, nameOf(m))
		}
	}
	best, highest := f.survivor(), "List them all in --endpoints."
	if best != nil {
		highest = fmt.Sprintf("Of those that answer now, %s has the highest: %d.", f.nameAt(best), f.logEnd(best)[1])
		if best.diskIsFull() {
			highest += " Its disk is full: free space there first."
		}
	}
	instead := adviceForceInstead
	if f.canRecover(best) {
		advice, instead = adviceRecover, adviceRecoverInstead
	}
	if archived := best.archiveAhead(); archived > 0 {
		advice = adviceNewerArchive + instead
		if f.canRecover(best) && f.hasObservers() {
			advice = adviceRecoverBehindArchive
		}
		pairs = append(pairs, "archived", fmt.Sprint(archived), "name", f.nameAt(best), "revision", fmt.Sprint(best.status.Header.Revision))
	} else if best != nil && f.overview.GetArchive() {
		highest += best.describeArchiveComparison()
	} else if best != nil && f.overview.GetBackupRevision() > 0 {
		highest += fmt.Sprintf(" If your latest backup goes beyond revision %d, restore that instead.", best.status.Header.Revision)
	}
	if len(unreported) > 0 {
		highest += " The index of " + enumerate(slices.Sorted(slices.Values(unreported))) + " is not known yet and may be higher: check again before you choose."
	}
	if len(quarantined) > 0 {
		highest += " Do not use a member in quarantine: " + enumerate(slices.Sorted(slices.Values(quarantined))) + ". Writes that only it has are lost too."
		if len(quarantined) == len(f.responding()) && len(unreported) == 0 {
			advice = adviceNoSoundSurvivor
		}
	}
	if best != nil && len(f.withoutObservers(f.responding())) == 0 {
		advice = adviceOnlyObservers + advice
	}
	if f.voters().Joint() {
		advice = adviceJoint + advice
	}
	_, missing := f.votes()
	r.addAdvised(id, advice, append(pairs, "missing", cmp.Or(enumerate(missing), "the other members"), "highest", highest)...)
}

// quarantineBlocksElection reports whether no leader can be elected although a bare majority runs. That happens if one of them is
// in quarantine for damaged data and has a more recent log than all sound ones: it does not campaign, and Raft lets it vote for
// none of them.
func (f *facts) quarantineBlocksElection() bool {
	voters, missing := f.votes()
	running := slices.DeleteFunc(f.responding(), func(m *endpointState) bool { return m.status.IsLearner || m.details == nil })
	bareMajority := len(running) == quorum.Needed(voters) && len(running) == voters-len(missing)
	if f.hasQuorum() || len(missing) == 0 || !bareMajority {
		return false
	}
	return slices.ContainsFunc(running, func(damaged *endpointState) bool {
		return damaged.quarantined() && !slices.ContainsFunc(running, func(m *endpointState) bool {
			return !m.quarantined() && cmp.Or(cmp.Compare(m.details.LastTerm, damaged.details.LastTerm), cmp.Compare(m.details.LastIndex, damaged.details.LastIndex)) >= 0
		})
	})
}

// survivor returns the sound member with the most complete log among those that answer, or nil.
// Among equal logs it prefers a disk with room.
func (f *facts) survivor() *endpointState {
	members := slices.DeleteFunc(f.responding(), (*endpointState).quarantined)
	if len(members) == 0 {
		return nil
	}
	room := func(m *endpointState) int {
		if m.diskIsFull() {
			return 0
		}
		return 1
	}
	return slices.MaxFunc(members, func(a, b *endpointState) int {
		return cmp.Or(slices.Compare(f.logEnd(a), f.logEnd(b)), room(a)-room(b), cmp.Compare(f.nameAt(b), f.nameAt(a)))
	})
}

// logEnd returns the term and the index of a member's last entry, in the order in which an election compares them. Unless all
// survivors report these, the commit index is a substitute: a member may hold an acknowledged write without knowing that it is committed.
func (f *facts) logEnd(m *endpointState) []uint64 {
	if slices.ContainsFunc(f.responding(), func(m *endpointState) bool { return m.details == nil && !m.quarantined() }) {
		return []uint64{0, m.status.RaftIndex}
	}
	return []uint64{m.details.LastTerm, m.details.LastIndex}
}

// archiveAheadGauge is a member's comparison of its log with the archive. Older releases lack it.
const archiveAheadGauge = "holdfast_archive_ahead_revision"

// archiveAhead returns the last revision of the archive if the member is known to lack it, or else 0. m may be nil.
func (m *endpointState) archiveAhead() int64 {
	if m == nil || int64(m.metrics.value(archiveAheadGauge)) <= m.status.Header.Revision {
		return 0
	}
	return int64(m.metrics.value(archiveAheadGauge))
}

// describeArchiveComparison returns the advice about an archive that is not known to be newer than the member.
func (m *endpointState) describeArchiveComparison() string {
	if ahead, ok := m.metrics.get(archiveAheadGauge); ok && ahead == 0 {
		return " It has everything that is in the archive."
	} else if ahead > 0 {
		return " The archive has the same keys, but is newer. If users, roles or leases have changed since this member was last in the cluster, restore the archive instead."
	}
	return fmt.Sprintf(" It has not been compared with the archive. If you can read the archive and it goes beyond revision %d, restore that instead.",
		m.status.Header.Revision)
}

// addSilent reports an endpoint that does not answer. If it is that of a member, and the cluster has the quorum that a change
// of the membership needs, the advice includes the replacement.
func (f *facts) addSilent(r *findingList, m *endpointState) {
	pairs := []string{"endpoint", m.endpoint, "cause", m.err.Error()}
	member := f.memberAt(m)
	if member != nil {
		if f.addSilentObserver(r, member, m.err.Error()) {
			return
		}
		pairs = append(pairs, reportedReason, f.whyNoStatus(member))
	}
	if member == nil || f.runs(member) || !f.hasQuorum() {
		r.add("member-silent", pairs...)
		return
	}
	advice := adviceMemberDown + adviceLostDisk
	switch {
	case f.unlisted(member):
		advice = adviceUnlisted
	case member.IsLearner && !f.overview.GetPeerList():
		advice, pairs = adviceMemberDown+"{remedy:remove}", append(pairs, "other", "")
	}
	r.addAdvised("member-silent", advice, append(pairs, "name", nameOf(member), "member", f.argumentFor(member), "id", fmt.Sprintf("%x", member.ID))...)
}

// whyNoStatus returns what the other members know about one that is connected to them and sends no status, or "". A
// starting member is such a case: it opens its client port only when it has caught up.
func (f *facts) whyNoStatus(member *pb.Member) string {
	report, _ := f.reportOf(member.ID)
	if !report.GetConnected() || report.GetOlder() || report.GetError() == "" {
		return ""
	}
	return nameOf(member) + " runs, but " + report.GetError()
}

// argumentFor returns how a command names a member. Names need not be unique, and may look like flags.
func (f *facts) argumentFor(member *pb.Member) string {
	if strings.HasPrefix(member.Name, "-") || slices.ContainsFunc(f.members, func(other *pb.Member) bool { return other != member && other.Name == member.Name }) {
		return fmt.Sprintf("%x", member.ID)
	}
	return nameOf(member)
}

// roundFigures rounds n down and up to two significant digits, which shell.Size prints exactly.
func roundFigures(n int64) (down, up int64) {
	unit := int64(1)
	for n/unit >= 100 {
		unit *= 10
	}
	return n / unit * unit, (n + unit - 1) / unit * unit
}

// peerCertificateExpired reports whether a member has reported an expired certificate for its peers.
func (f *facts) peerCertificateExpired() bool {
	return slices.ContainsFunc(f.endpoints, func(m *endpointState) bool {
		return slices.ContainsFunc(m.ownCertificates(), func(c Certificate) bool { return strings.HasPrefix(c.Use, "peer") && c.Expires < f.now.Unix() })
	})
}

// addDamaged adds a finding about a member with damaged data, and chooses the advice: a restore if it is the only member, and a
// repair through a sound member if authentication is on, because the damaged one cannot check a password. id is 0 if the member
// has not told it.
func (f *facts) addDamaged(r *findingList, finding string, id uint64, pairs ...string) {
	others := slices.DeleteFunc(f.responding(), func(m *endpointState) bool { return m.id == id || m.quarantined() || m.status.IsLearner })
	// All tools choose the same one: the member that reports, or else the first that answers.
	if reporter := f.stateOf(f.overview.GetHeader().GetMemberId()); slices.Contains(others, reporter) {
		others = []*endpointState{reporter}
	}
	advice, name, other := "", "", f.endpointOf(id)
	switch member := f.member(id); {
	case len(f.members) == 1:
		advice = adviceAlone
	case member != nil && !member.IsLearner && len(f.voters().Incoming) == 1:
		advice = adviceOnlyVoter
	case id == 0:
		advice, name, other = adviceAskAnother, "NAME", "OTHER"
	case f.overview.GetAuthEnabled() && member != nil && len(others) > 0:
		name, other = f.argumentFor(member), others[0].endpoint
	}
	r.addAdvised(finding, advice, append(pairs, "name", name, "other", other)...)
}

func (m *endpointState) quarantined() bool {
	return m.metrics.on("holdfast_quarantined")
}
