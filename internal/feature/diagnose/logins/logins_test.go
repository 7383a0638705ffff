package logins

import (
	"net/url"
	"testing"

	"holdfast/internal/config"
	"holdfast/internal/feature/diagnose/remedy"
	"holdfast/internal/holdfastpb"
)

// The answers follow the settings of all members, and one that is not known prevents a No (L1).
func TestMembers(t *testing.T) {
	const yes, no, unknown = remedy.Yes, remedy.No, remedy.Unknown
	of := func(scheme string, c config.Config) *holdfastpb.MemberLogins {
		c.ListenClientURLs = []url.URL{{Scheme: scheme}}
		return MemberOf(&c)
	}
	plain, secret := of("http", config.Config{}), of("https", config.Config{SecretFile: "s"})
	ownCA := of("https", config.Config{TrustedCAFile: "ca", ClientCertAuth: true})
	both := of("https", config.Config{SecretFile: "s", TrustedCAFile: "ca"})
	list := func(each ...*holdfastpb.MemberLogins) Members { return Members{each: each} }
	for name, c := range map[string]struct {
		members                             Members
		byCertificate, required, onlySecret remedy.Fact
	}{
		"no TLS":               {list(plain, plain), no, no, no},
		"a secret for peers":   {list(of("http", config.Config{SecretFile: "s"})), no, no, yes},
		"TLS without clients":  {list(of("https", config.Config{})), no, no, no},
		"a CA that names none": {list(of("https", config.Config{TrustedCAFile: "ca"})), no, yes, no},
		"a secret":             {list(secret, secret), yes, yes, yes},
		"an own CA":            {list(plain, ownCA), yes, yes, no},
		"a secret and a CA":    {list(secret, both), yes, yes, no},
		"a silent member":      {list(plain, nil), unknown, unknown, no},
		"no answer":            {list(), unknown, unknown, unknown},
	} {
		m := c.members
		got := [...]remedy.Fact{m.any((*holdfastpb.MemberLogins).GetCertificatesNameUsers),
			m.RequireCertificates(), m.Shape().OnlySecret}
		if want := [...]remedy.Fact{c.byCertificate, c.required, c.onlySecret}; got != want {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
		if warns := c.byCertificate == no || name == "a silent member"; m.NoneIsKnownToAdmitByCertificate() != warns {
			t.Errorf("%s: a lock-out is reported: %v", name, !warns)
		}
	}
}
