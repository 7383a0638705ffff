package doctor

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/internal/cluster/health"
	"holdfast/internal/lib/shell"
	"holdfast/internal/lib/tlsconf"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

// checkConnection reports TLS, login and request failures of an endpoint. In this file, r.add takes the id of a
// finding, and then pairs of a placeholder and its text.
func (f *facts) checkConnection(r *findingList, m *endpointState) {
	endpoint := m.endpoint
	m.addMismatches(r)
	if len(m.certificates) > 0 && f.now.After(m.certificates[0].NotBefore) {
		c := m.certificates[0]
		f.checkExpiry(r, endpoint, "", c.NotAfter, tlsconf.SecretOf(c) != "" || slices.Contains(m.ownCertificates(), Certificate{"client", c.NotAfter.Unix(), true}))
	}
	if m.loginErr != nil && m.leaderless() {
		r.addAdvised("login-failed", "Check the password. "+adviceAskAsRoot, "endpoint", endpoint, "cause", m.loginErr.Error())
	} else if m.loginErr != nil {
		r.add("login-failed", "endpoint", endpoint, "cause", m.loginErr.Error())
	}
	for _, what := range m.denied {
		r.add("not-allowed", "endpoint", endpoint, "what", what)
	}
	// A member that refuses its status to this user still says in its metrics whether it has a leader, and is in quarantine.
	switch {
	case !m.refuses() || !m.leaderless():
	case len(f.members) == 0 && !f.hasQuorum(): // a lost majority is the likeliest cause, but the members cannot be counted
		f.addNoQuorum(r, "no-leader", "endpoint", endpoint)
	default:
		r.add("no-leader", "endpoint", endpoint)
	}
	if m.refuses() && m.quarantined() {
		f.addDamaged(r, "quarantined", 0, "endpoint", endpoint)
	}
	if m.refuses() || m.responded() && m.status.Leader != 0 { // otherwise, that is reported and explains the failures
		for _, c := range m.failed {
			r.add("check-failed", "endpoint", endpoint, "what", c.what, "cause", c.err.Error())
		}
	}
	if m.metricsErr != nil && m.responded() {
		r.add("no-metrics", "endpoint", endpoint, "cause", m.metricsErr.Error())
	}
}

func formatDate(t time.Time) string { return t.UTC().Format("2 January 2006 at 15:04 UTC") }

// checkExpiry reports a certificate that has expired, or soon will. renews says that the member replaces it by itself, so that
// only an expired one counts. An empty advice means the finding's default.
func (f *facts) checkExpiry(r *findingList, endpoint, advice string, end time.Time, renews bool) {
	if left := end.Sub(f.now); left <= 0 {
		r.addAdvised("certificate-ended", adviceForExpired(advice, renews), "endpoint", endpoint, "date", formatDate(end))
	} else if left < f.limits.Certificate && !renews {
		r.addAdvised("certificate-ending", advice, "endpoint", endpoint, "date", formatDate(end), "days", formatDuration(left))
	}
}

// adviceForExpired returns the advice for a member's expired certificate. That is usual, unless the member renews it.
func adviceForExpired(usual string, renews bool) string {
	if renews {
		return "The member renews this certificate by its own clock. Check the clocks of the member and of this machine."
	}
	return usual
}

// otherCertificates has the subject and the advice for the certificates that only a member's metrics report, by their use.
var otherCertificates = map[string]struct{ subject, advice string }{
	"client-ca":   {"the CA of ", "Renew the CA in --trusted-ca-file or in the chain of --cert-file, and give it to all clients."},
	"peer-ca":     {"the peer CA of ", "Renew the CA in --peer-trusted-ca-file or in the chain of --peer-cert-file, on every member."},
	"peer-client": {"the outgoing peer connections of ", "Replace the file of --peer-client-cert-file; the member reloads it without a restart."},
}

// checkOwnCertificates checks the certificates that a member has reported, and that no handshake has shown.
func (f *facts) checkOwnCertificates(r *findingList, m *endpointState) {
	if m.metrics.on("holdfast_peer_certificate_lacks_key_usage") {
		r.add("peer-certificate-usage", "endpoint", m.endpoint)
	}
	for _, c := range m.ownCertificates() {
		end := time.Unix(c.Expires, 0)
		if other, ok := otherCertificates[c.Use]; ok {
			f.checkExpiry(r, other.subject+m.endpoint, other.advice, end, false)
		} else if c.Use == "peer" {
			f.checkExpiry(r, f.peerURLs(fmt.Sprintf("%x", m.id)), advicePeerCertificate, end, c.Renews)
		} else if len(m.certificates) == 0 {
			f.checkExpiry(r, m.endpoint, "", end, c.Renews)
		}
	}
}

// checkAddresses reports advertised loopback URLs that other machines would need, and endpoints open to anybody.
func (f *facts) checkAddresses(r *findingList) {
	// If all peer URLs are loopback addresses, the cluster is on one machine on purpose, as that of "holdfast dev" is.
	severalMachines := len(f.members) > 1 && slices.ContainsFunc(f.members, func(m *etcdserverpb.Member) bool {
		return slices.ContainsFunc(m.PeerURLs, func(u string) bool {
			a, err := parseEndpoint(u, false)
			return err != nil || !a.isLoopback()
		})
	})
	elsewhere := severalMachines // clients may run on other machines than a member
	for _, m := range f.endpoints {
		elsewhere = elsewhere || m.advertisedBy == "" && m.host != "" && !m.isLoopback()
	}
	for _, member := range f.members {
		for _, u := range member.ClientURLs {
			if a, err := parseEndpoint(u, false); err == nil && a.isLoopback() && a.network != "unix" && elsewhere {
				r.add("advertised-localhost", "name", member.Name, "url", u)
			}
		}
		for _, u := range member.PeerURLs {
			if a, err := parseEndpoint(u, false); err == nil && a.isLoopback() && severalMachines {
				r.add("peer-localhost", "name", nameOf(member), "url", u)
			}
		}
	}
	f.checkAuthRequired(r)
}

// checkAuthRequired reports endpoints that other machines can use without authentication.
func (f *facts) checkAuthRequired(r *findingList) {
	for _, m := range f.responding() {
		if m.authEnabled == nil || *m.authEnabled || m.requiresCertificate() {
			continue
		}
		if !m.isLoopback() {
			r.add("no-authentication", "url", m.endpoint)
			continue
		}
		for _, u := range f.member(m.id).GetClientURLs() {
			if a, err := parseEndpoint(u, false); err == nil && !a.isLoopback() {
				r.add("no-authentication", "url", u)
			}
		}
	}
}

// checkMember reports problems in the status and the alarms of a member.
func (f *facts) checkMember(r *findingList, m *endpointState) {
	// A learner never forgets its leader. Its reads also fail while it catches up, but then a member with a quorum reports it.
	_, reportedIn := f.reportOf(m.id)
	leaderless := m.status.Leader == 0 || m.status.IsLearner && !m.hasQuorum() && (reportedIn != f.overview || !f.hasQuorum())
	observer := f.observes(m.id)
	if observer && f.hasQuorum() {
		leaderless = m.status.Leader == 0 // checkObservers reports that
	} else if leaderless && f.quarantineBlocksElection() {
		f.addNoQuorum(r, "no-leader", "endpoint", m.endpoint)
	} else if leaderless && r.find("member-moved") != nil {
		r.addAdvised("no-leader", "Record the new addresses of the members first.", "endpoint", m.endpoint)
	} else if leaderless {
		r.add("no-leader", "endpoint", m.endpoint)
	}
	for _, a := range m.alarms {
		switch a.Alarm {
		case etcdserverpb.AlarmType_NOSPACE:
			f.addNoSpace(r, a.MemberID)
		case etcdserverpb.AlarmType_CORRUPT:
			if f.isFence(a) {
				r.add("fenced")
				continue
			}
			f.addDamaged(r, "alarm-corrupt", a.MemberID, "member", f.nameByID(a.MemberID))
		}
	}
	if !leaderless && f.sourceLost() {
		r.add("source-silent", reportedReason, f.anyReason("follow-fails"))
	}
	explained := leaderless || f.sourceLost() || slices.ContainsFunc(m.alarms, f.isFence)
	if len(m.unready) > 0 && !explained && (m.fault() == health.None || m.fault().OfLinks()) { // the others are reported
		r.add("not-ready", "endpoint", m.endpoint, "checks", strings.Join(m.unready, "; "))
	}
	f.checkDeletions(r, m)
	f.checkReclaiming(r, m)
	f.checkForecast(r, m)
	f.checkGrowth(r)
	used := m.liveBytes()
	// A negative value means that there is no quota.
	if quota := m.status.DbSizeQuota; quota > 0 && !observer && float64(used) > f.limits.QuotaShare*float64(quota) {
		advice := ""
		// etcd's quota also counts history.
		if _, countsLive := m.metrics.get("holdfast_live_bytes"); !countsLive && len(m.metrics) > 0 {
			advice = "Compact and delete what is not needed, or raise --quota-backend-bytes before writes are refused."
		}
		r.addAdvised("near-quota", advice, "endpoint", m.endpoint, "used", shell.Size(used), "quota", shell.Size(quota),
			"share", fmt.Sprintf("%.0f%%", 100*float64(used)/float64(quota)))
	}
}

// liveBytes returns what the member's quota counts. etcd and Holdfast's earlier releases report it as the size in use.
func (m *endpointState) liveBytes() int64 {
	if live, ok := m.metrics.get("holdfast_live_bytes"); ok {
		return int64(live)
	}
	return (*etcdserverpb.StatusResponse)(m.status).GetDbSizeInUse()
}

// failureGauges has the condition that each gauge reports when it is 1.
var failureGauges = map[string]string{
	"holdfast_audit_failing":        "audit-fails",
	"holdfast_follow_broken":        "follow-broken",
	"holdfast_follow_failing":       "follow-fails",
	"holdfast_archive_failing":      "archive-fails",
	"holdfast_archive_trial_failed": "archive-untrue",
	"holdfast_tls_files_unusable":   "tls-files-unusable",
}

// anyReason returns the first member's reason for a finding, or "" if no member has one.
func (f *facts) anyReason(id string) string {
	for _, m := range f.responding() {
		if reason := m.details.GetReasons()[id]; reason != "" {
			return reason
		}
	}
	return ""
}

// checkMetrics reports slow disks and peers, failing features, unsafe settings and backlogs from a member's metrics.
func (f *facts) checkMetrics(r *findingList, m *endpointState) {
	seconds := func(v float64) string { return formatDuration(time.Duration(v * float64(time.Second))) }
	slow := func(id, recent, histogram string, limit time.Duration) {
		at, count := m.metrics.p99(recent, histogram)
		if count >= float64(f.limits.Observations) && at > limit.Seconds() {
			r.add(id, "endpoint", m.endpoint, "time", seconds(at))
		}
	}
	slow("slow-sync", "holdfast_recent_log_sync", "etcd_disk_wal_fsync_duration_seconds", f.limits.Sync)
	slow("slow-apply", "holdfast_recent_apply", "etcd_disk_backend_commit_duration_seconds", f.limits.Apply)
	f.checkPeers(r, m)
	setting := func(name string) (float64, bool) { return m.metrics.get("holdfast_setting", "name", name) }
	if off, ok := setting("unsafe-no-fsync"); ok && off == 1 {
		r.add("syncs-off", "endpoint", m.endpoint)
	}
	if m.quarantined() {
		f.addDamaged(r, "quarantined", m.id, "endpoint", m.endpoint)
	}
	f.checkArchive(r, m)
	for gauge, id := range failureGauges {
		if m.metrics.on(gauge) {
			r.add(id, "endpoint", m.endpoint, reportedReason, m.details.GetReasons()[id])
		}
	}
	observer := f.observes(m.id)
	if !observer { // up to 0.7.0 it counts each return of its link as a change
		f.checkLeaderChanges(r, m)
	}
	free, ok := m.metrics.get("holdfast_disk_free_bytes")
	reserve, _ := setting("min-free-bytes")
	setAside := m.metrics.value("holdfast_space_set_aside_bytes")
	total := m.metrics.value("holdfast_disk_total_bytes")
	if ok && (free < float64(f.limits.freeBytes(uint64(total))) || m.space(false).Spare < 0) {
		id := "little-disk-space"
		if observer {
			id = "observer-disk-space"
		}
		r.add(id, "endpoint", m.endpoint, "name", f.nameAt(m), "free", shell.Size(int64(free)),
			"reserve", shell.Size(int64(reserve+setAside)))
	}
	if pending := m.metrics.value("etcd_server_proposals_pending"); int(pending) > f.limits.Pending {
		r.add("proposals-pending", "endpoint", m.endpoint, "count", fmt.Sprint(pending))
	}
	if lagging := m.metrics.value("etcd_debugging_mvcc_slow_watcher_total"); int(lagging) > f.limits.SlowWatchers {
		waiting := m.metrics.value("etcd_debugging_mvcc_pending_events_total")
		r.add("slow-watchers", "endpoint", m.endpoint, "count", fmt.Sprint(lagging), "pending", fmt.Sprint(waiting))
	}
	current := m.metrics.value("etcd_debugging_mvcc_current_revision")
	compacted := m.metrics.value("etcd_debugging_mvcc_compact_revision")
	// A member that does not report its settings, such as etcd's, may compact automatically.
	policy, reported := setting("auto-compaction")
	if !reported || policy != 0 {
		return
	}
	history := m.status.DbSizeInUse - m.liveBytes()
	room := free - setAside - reserve
	if room > 0 && history > m.liveBytes() && float64(history) > f.limits.HistoryShare*(room+float64(history)) {
		r.add("history-fills-disk", "endpoint", m.endpoint, "history", shell.Size(history), "free", shell.Size(int64(free)))
	} else if current-compacted > float64(f.limits.Revisions) {
		r.add("no-compaction", "endpoint", m.endpoint, "revisions", fmt.Sprintf("%.0f", current-compacted))
	}
}

// checkPeers reports slow or indirect connections to other members, and an election timeout that is too short for them.
func (f *facts) checkPeers(r *findingList, m *endpointState) {
	const histogram = "etcd_network_peer_round_trip_time_seconds"
	longest := 0.0
	for _, peer := range m.metrics.values(histogram+"_bucket", "To") {
		at, count := m.metrics.p99("holdfast_recent_peer_round_trip", histogram, "To", peer)
		// An observer may be far away, and takes no part in elections.
		id, _ := strconv.ParseUint(peer, 16, 64)
		if count < float64(f.limits.Observations) || f.observes(m.id) || f.observes(id) {
			continue
		}
		longest = max(longest, at)
		if at > f.limits.RoundTrip.Seconds() {
			r.add("slow-peer", "endpoint", m.endpoint, "peer", f.peerName(m, peer),
				"time", formatDuration(time.Duration(at*float64(time.Second))))
		}
	}
	const detour = "holdfast_peer_detour"
	for _, peer := range m.metrics.values(detour, "To") {
		if m.metrics.on(detour, "To", peer) && !f.hasMoved(peer) {
			r.add("peer-detour", "endpoint", m.endpoint, "peer", f.peerName(m, peer), "urls", f.peerURLs(peer))
		}
	}
	if timeout, ok := m.metrics.get("holdfast_setting", "name", "election-timeout"); ok && timeout < f.limits.ElectionFactor*longest {
		r.add("election-too-short", "endpoint", m.endpoint, "timeout", formatDuration(time.Duration(timeout*float64(time.Second))),
			"roundtrip", formatDuration(time.Duration(longest*float64(time.Second))))
	}
}

func (f *facts) peerURLs(id string) string {
	for _, member := range f.members {
		if fmt.Sprintf("%x", member.ID) == id {
			return strings.Join(member.PeerURLs, ", ")
		}
	}
	return "its peer URLs"
}

// endpointOf returns the endpoint of a member. It is the one that the user has given if that has
// answered, and otherwise the advertised one.
func (f *facts) endpointOf(id uint64) string {
	if m := f.stateOf(id); m != nil {
		return m.endpoint
	}
	if urls := f.member(id).GetClientURLs(); len(urls) > 0 {
		return urls[0]
	}
	return f.endpoints[0].endpoint
}

// archiveLag is the age of the newest data in the archive above which the archive is reported.
// Without changes, something is written every minute.
const archiveLag = 5 * time.Minute

// checkArchive reports from a member's metrics that the continuous archive lags or has gaps.
func (f *facts) checkArchive(r *findingList, m *endpointState) {
	if last, ok := m.metrics.get("holdfast_archive_time_seconds"); ok && last > 0 {
		if lag := time.Since(time.UnixMilli(int64(last * 1000))); lag > archiveLag {
			r.add("archive-lags", "endpoint", m.endpoint, "period", formatDuration(lag))
		}
	}
	gaps, window := f.events(m, "holdfast_recent_archive_gaps", "holdfast_archive_gaps_total")
	if gaps > 0 {
		when := "since its start"
		if window > 0 {
			when = "in the last " + formatDuration(window)
		}
		count := fmt.Sprintf("were %v gaps", gaps)
		if gaps == 1 {
			count = "was 1 gap"
		}
		r.add("archive-gap", "endpoint", m.endpoint, "gaps", count, "when", when)
	}
}

// checkLeaderChanges reports a leader that changes often.
func (f *facts) checkLeaderChanges(r *findingList, m *endpointState) {
	changes, period := f.events(m, "holdfast_recent_leader_changes", "etcd_server_leader_changes_seen_total")
	if period == 0 {
		// The count may cover years, so only its average can be judged.
		if period = f.uptime(m); period >= time.Duration(changes)*f.limits.LeaderPeriod {
			return
		}
	}
	if changes >= f.limits.LeaderChanges {
		r.add("leader-changes", "endpoint", m.endpoint, "count", fmt.Sprint(changes), "period", formatDuration(period))
	}
}

// events returns how often something has happened at a member within a window, from the gauge recent. The window is 0
// if the count begins at the member's start. That is so for a member that is younger than the window, and for etcd and
// older releases, which have only the counter total.
func (f *facts) events(m *endpointState, recent, total string) (count int, window time.Duration) {
	window = time.Duration(m.metrics.value(recent+"_window_seconds")) * time.Second
	if window == 0 {
		return int(m.metrics.value(total)), 0
	}
	if up := f.uptime(m); up > 0 && up < window {
		window = 0
	}
	return int(m.metrics.value(recent)), window
}
