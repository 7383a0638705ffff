package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"holdfast/internal/lib/tlsconf"
)

// secretConditions are about the cluster's secret and the certificates of clients.
var secretConditions = []Condition{
	{"secret-readable", Warning, "Every user on the machine of {endpoint} may read the secret file, and so act as a member or as root.",
		"Let only the member's user read the file of --secret-file. If others may have read it, change the secret."},
	{"secrets-differ", Warning, "The members have different secret files: {secrets}.",
		"Copy the newest file to every member before the next edit. \"holdfast secret status\" shows each member's step."},
	{"secret-change-unfinished", Warning, "A change of the secret is unfinished: the members still trust the old secret.",
		"\"holdfast secret status\" shows the next step."},
	{"client-certificate-ending", Warning, "The certificate of the client {client} expires on {date}.",
		"Give the client a new certificate, and let it connect again. With a secret, holdfast certificate issue makes one."},
}

// secret returns what the endpoint's metrics say about its secret file. ok is false if it has none.
func (m *endpointState) secret() (s tlsconf.Summary, ok bool) {
	for _, one := range m.metrics {
		if l := one.labels; one.name == "holdfast_secret_info" {
			return tlsconf.Summary{Step: l["step"], Signs: l["signs"], Trusts: l["trusts"], Revocations: l["revocations"]}, true
		}
	}
	return s, false
}

// requiresCertificate reports whether clients need a certificate. A member with a secret asks for one in any case.
func (m *endpointState) requiresCertificate() bool {
	_, optional := m.metrics.get("holdfast_secret_info", "certificates_required", "false")
	return m.requestsCertificate && !optional
}

// checkOwnSecret reports a secret file that is exposed, and client certificates that end soon.
func (f *facts) checkOwnSecret(r *findingList, m *endpointState) {
	if m.metrics.on("holdfast_secret_readable_by_all") {
		r.add("secret-readable", "endpoint", m.endpoint)
	}
	const ends = "holdfast_client_certificate_end_seconds"
	for _, client := range m.metrics.values(ends, "client") {
		if end := time.Unix(int64(m.metrics.value(ends)), 0); end.Sub(f.now) < f.limits.Certificate {
			r.add("client-certificate-ending", "client", client, "date", formatDate(end))
		}
	}
}

// checkSecrets reports secret files that differ.
func (f *facts) checkSecrets(r *findingList, members []*endpointState) {
	known := slices.DeleteFunc(slices.Clone(members), func(m *endpointState) bool { return m.metrics == nil })
	changing := false
	values, text := groupBy(known, func(m *endpointState) string {
		s, ok := m.secret()
		if !ok {
			return "none"
		}
		changing = changing || s.Step != tlsconf.StepSingle
		return s.String()
	})
	if len(values) > 1 {
		r.add("secrets-differ", "secrets", text)
	} else if changing {
		r.add("secret-change-unfinished")
	}
}

// MemberSecret is what a member says about its secret file.
type MemberSecret struct {
	Name string `json:"name"`
	tlsconf.Summary
	OldClients []string `json:"oldClients,omitempty"` // clients with certificates from the old one of two secrets
	Problem    string   `json:"problem,omitempty"`    // why the member's secret is unknown
}

// Secrets asks every member of a cluster for the state of its secret file. It needs no majority.
func Secrets(ctx context.Context, o Options) ([]MemberSecret, error) {
	f, err := observeMembers(ctx, &o)
	if err != nil {
		return nil, err
	}
	defer f.close()
	if len(f.members) == 0 {
		return nil, f.silenceError("no endpoint lists the members")
	}
	var all []MemberSecret
	for _, member := range f.members {
		one := MemberSecret{Name: nameOf(member), Problem: "it does not answer at its client URLs"}
		for _, m := range f.endpoints {
			if s, ok := m.secret(); ok && m.id == member.ID {
				one.Summary, one.OldClients, one.Problem = s, m.metrics.values("holdfast_secret_old_client", "client"), ""
				break
			}
			if m.id == member.ID && m.metrics != nil {
				one.Problem = "it runs without --secret-file"
			} else if m.id == member.ID || m.advertiserID == member.ID {
				one.Problem = fmt.Sprintf("%s: %v", m.endpoint, m.whySilent())
			}
		}
		all = append(all, one)
	}
	slices.SortFunc(all, func(a, b MemberSecret) int { return cmp.Compare(a.Name, b.Name) })
	return all, nil
}
