package doctor

import (
	"errors"
	"net"
	"slices"
	"strings"

	"holdfast/internal/lib/tlsconf"
)

// The checks of this file are about connections and addresses. No other check reads a client URL (Y7).

// checkConnection reports TLS, login and request failures of an endpoint.
func (f *facts) checkConnection(r *findingList, p *probe) {
	m := f.behind[p]
	p.addMismatches(r, m)
	if len(p.certificates) > 0 && f.now.After(p.certificates[0].NotBefore) {
		c := p.certificates[0]
		renews := slices.Contains(m.ownCertificates(), Certificate{"client", c.NotAfter.Unix(), true})
		f.checkExpiry(r, m, p, "", c.NotAfter, renews || tlsconf.SecretOf(c) != "")
	}
	if p.loginErr != nil && p.leaderless() {
		r.addAdvised("login-failed", "Check the password. "+adviceAskAsRoot, m, "endpoint", p, "cause", p.loginErr)
	} else if p.loginErr != nil {
		r.add("login-failed", m, "endpoint", p, "cause", p.loginErr)
	}
	if p.anonymous {
		r.add("anonymous-refused", m, "endpoint", p)
	}
	for _, what := range p.denied {
		r.add("not-allowed", m, "endpoint", p, "what", what)
	}
	if !p.unreachable() && (!m.responded() || m.status.Leader != 0) { // otherwise the requests had to fail
		for _, c := range p.failed {
			r.add("check-failed", m, "endpoint", p, "what", c.what, "cause", c.err)
		}
	}
	if p.metricsErr != nil && p.responded() {
		r.add("no-metrics", m, "endpoint", p, "cause", p.metricsErr)
	}
}

// checkSilence reports the endpoints and the members that do not answer.
func (f *facts) checkSilence(r *findingList) {
	var endpoints []string
	answers := f.overview != nil
	for _, p := range f.probes {
		endpoints, answers = append(endpoints, p.endpoint), answers || !p.unreachable() || p.cannotServe()
		if p.unreachable() {
			f.addUnreachable(r, p)
		}
	}
	if !answers {
		r.addAdvised("no-endpoint-answers", f.adviceWithoutAnswers(), nil, "endpoints", strings.Join(endpoints, ", "))
	}
	for _, m := range f.members {
		// The failure of a shared URL does not say why this member is silent, so the other members' word comes first.
		failed, own := f.attempt(m)
		explained := m.hearsay.reported
		switch {
		case m.responded() || own:
		case len(m.clientURLs) == 0 && !m.runs():
			f.addSilent(r, m, "cause", "it has not run yet, or has not reached the others")
		case explained && m.hearsay.connected && failed == nil:
			r.add("check-failed", m, "what", "its status", "cause", m.hearsay.cause)
		case explained:
			f.addSilent(r, m, "cause", m.hearsay.cause)
		case failed != nil:
			f.addSilent(r, m, "endpoint", failed, "cause", failed.err)
		}
	}
}

// addUnreachable reports an endpoint that does not answer.
func (f *facts) addUnreachable(r *findingList, p *probe) {
	behind, reason := f.behind[p], ""
	// A starting member opens its client port only when it has caught up.
	if h := behind.hearsay; h.connected && h.cause != "" {
		reason = behind.label() + " runs, but " + h.cause
	}
	silent := len(p.triedFor) == 0
	for _, id := range p.triedFor {
		switch m := f.member(id); {
		case m.hasMoved(): // this is its old client URL; it publishes the new one when it reaches a quorum
		case m.responded():
			r.add("advertised-unreachable", m, "name", m.ownName(), "url", p, "cause", p.err)
		case m == behind || !m.listed:
			silent = true
		}
	}
	if silent {
		f.addSilent(r, behind, "endpoint", p, "cause", p.err, reportedReason, reason)
	}
}

// addSilent reports a member that does not answer. If it is down, and the cluster has the quorum that a change of the
// membership needs, the advice includes the replacement.
func (f *facts) addSilent(r *findingList, m *member, args ...any) {
	id, advice := "member-silent", adviceMemberDown+adviceLostDisk
	switch {
	case m.listed && m.observer && f.hasQuorum():
		id, advice = "observer-silent", ""
	case len(m.clientURLs) == 0 || m.runs() || !f.hasQuorum():
		advice = ""
	case f.unlisted(m):
		advice = adviceUnlisted
	case m.learner && !f.overview.GetPeerList():
		advice = adviceMemberDown + "{remedy:remove}"
	}
	r.addAdvised(id, advice, m, append(args, "other", "")...)
}

// adviceWithoutAnswers returns the advice for the finding that no endpoint answers.
func (f *facts) adviceWithoutAnswers() string {
	if f.defaultEndpoint {
		if failed, ok := errors.AsType[*net.OpError](f.probes[0].err); ok && failed.Op == "dial" {
			return adviceNoLocalServer
		}
	}
	return ""
}

// checkAddresses reports advertised loopback URLs that other machines would need, and endpoints open to anybody.
func (f *facts) checkAddresses(r *findingList) {
	// If all peer URLs are loopback addresses, the cluster is on one machine on purpose, as that of "holdfast dev" is.
	severalMachines := len(f.members) > 1 && slices.ContainsFunc(f.members, func(m *member) bool {
		return slices.ContainsFunc(m.peerURLs, func(u string) bool {
			a, err := parseEndpoint(u, false)
			return err != nil || !a.isLoopback()
		})
	})
	isRemote := func(a address) bool { return a.host != "" && !a.isLoopback() }
	elsewhere := severalMachines // clients may run on other machines than a member
	for _, p := range f.probes {
		elsewhere = elsewhere || p.triedFor == nil && isRemote(p.address)
	}
	for _, m := range f.members {
		elsewhere = elsewhere || m.probe == nil && m.responded() && isRemote(m.address)
	}
	for _, m := range f.members {
		for _, u := range m.clientURLs {
			if a, err := parseEndpoint(u, false); err == nil && a.isLoopback() && a.network != "unix" && elsewhere {
				r.add("advertised-localhost", m, "url", u)
			}
		}
		for _, u := range m.peerURLs {
			if a, err := parseEndpoint(u, false); err == nil && a.isLoopback() && severalMachines {
				r.add("peer-localhost", m, "url", u)
			}
		}
	}
	for _, m := range f.responding() {
		checkAuthRequired(r, m)
	}
}

// checkAuthRequired reports the endpoints of a member that other machines can use without authentication.
func checkAuthRequired(r *findingList, m *member) {
	if !m.authEnabled.no() || m.requiresCertificate() || m.metrics.anonymous == "refused" {
		return
	}
	if !m.address.isLoopback() {
		r.add("no-authentication", m, "url", m.address.endpoint)
		return
	}
	for _, u := range m.clientURLs {
		if a, err := parseEndpoint(u, false); err == nil && !a.isLoopback() {
			r.add("no-authentication", m, "url", u)
		}
	}
}

// requiresCertificate reports whether clients need a certificate.
func (m *member) requiresCertificate() bool {
	return (m.asksForCert || m.probe != nil && m.probe.requestsCertificate) && !m.metrics.certificateOptional
}
