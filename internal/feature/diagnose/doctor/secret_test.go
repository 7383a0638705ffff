package doctor

import (
	"os"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/lib/tlsconf"
	"holdfast/internal/testkit/servertest"
)

func TestSecretAndClientCertificates(t *testing.T) {
	t.Parallel()
	dir, secrets := t.TempDir(), tlsconf.NewSecrets()
	file := servertest.WriteFile(t, dir, "secret", secrets.Text())
	m := prepare(t, "one")
	m.client = "https" + strings.TrimPrefix(m.client, "http")
	if err := m.start(t, "--secret-file="+file); err != nil {
		t.Fatal(err)
	}
	spec := clientv3.ConfigSpec{Endpoints: []string{m.client}, Secure: &clientv3.SecureConfig{Cacert: tlsconf.WithSecret("", file)}}
	absent(t, examineAs(t, spec, nil), "secret-readable", "secrets-differ", "secret-change-unfinished", "client-certificate-ending",
		"certificate-asked", "certificate-untrusted", "certificate-ending", "member-silent")

	cert, key := secrets.Issue("app", true, 20*24*time.Hour)
	spec.Secure.Cert, spec.Secure.Key = servertest.WriteFile(t, dir, "app.crt", cert), servertest.WriteFile(t, dir, "app.key", key)
	leaf, _ := servertest.CertificateIn(t, spec.Secure.Cert)
	secrets.Advance()
	servertest.WriteFile(t, dir, "secret", secrets.Text())
	if err := os.Chmod(file, 0o644); err != nil {
		t.Fatal(err)
	}
	found := examineAs(t, spec, nil)
	expect(t, found, "secret-readable", "Every user on the machine of "+m.client+" may read the secret file, and so act as a member or as root.")
	expect(t, found, "secret-change-unfinished", "A change of the secret is unfinished: the members still trust the old secret.")
	expect(t, found, "client-certificate-ending", "The certificate of the client app expires on "+leaf.NotAfter.Format("2 January 2006 at 15:04 UTC")+".")
}

func TestSecretsDiffer(t *testing.T) {
	t.Parallel()
	metrics := []string{`holdfast_secret_info{step="single",signs="1",certificates_required="false"} 1`,
		`holdfast_secret_info{step="added",signs="1",trusts="2",certificates_required="true"} 1`, "other 1", ""}
	found := findingsFor(metrics...)
	expect(t, found, "secrets-differ",
		"The members have different secret files: none (c), secret 1 (a), secret 1 with 2 added (b).")
	absent(t, found, "secret-change-unfinished")
	for i, want := range []bool{false, true} {
		p := answered("a", 1, metrics[i])
		if p.requestsCertificate = true; factsOf(p).member(1).requiresCertificate() != want {
			t.Error("only the second member requires certificates")
		}
	}
}

// Only a member that is open because of its earlier release is an error.
func TestOpenDespiteSecret(t *testing.T) {
	t.Parallel()
	with := func(treatment string) []Finding {
		return findingsFor(`holdfast_secret_anonymous_clients{treatment="` + treatment + `"} 1`)
	}
	expect(t, with("inherited"), "open-despite-secret", "The member at a has a secret, but lets anybody do everything, "+
		"because its data directory is from an earlier release. The next replacement or restore closes it to clients "+
		"without a certificate.")
	absent(t, with("allowed"), "open-despite-secret")
	absent(t, with("refused"), "open-despite-secret", "no-authentication")
}

// A client that is refused for want of a certificate is not sent to log in, which cannot work then.
func TestAnonymousRefused(t *testing.T) {
	t.Parallel()
	file := servertest.WriteFile(t, t.TempDir(), "secret", tlsconf.NewSecrets().Text())
	m := prepare(t, "one")
	m.client = "https" + strings.TrimPrefix(m.client, "http")
	if err := m.start(t, "--secret-file="+file, "--client-cert-auth=false"); err != nil {
		t.Fatal(err)
	}
	for _, login := range []*clientv3.AuthConfig{nil, {Username: "root", Password: "pear"}} {
		found := examineAs(t, clientv3.ConfigSpec{Endpoints: []string{m.client}, Auth: login,
			Secure: &clientv3.SecureConfig{InsecureSkipVerify: true}}, nil)
		expect(t, found, "anonymous-refused", m.client+" refuses clients without a certificate, because the member "+
			"has a secret and authentication is disabled.")
		absent(t, found, "not-allowed", "login-failed", "member-silent")
	}
}
