package doctor

import (
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/tlsconf"
	"holdfast/internal/testkit/servertest"
)

// secure starts a member with a certificate, and returns the configuration for clients.
func secure(t *testing.T, leaf servertest.Leaf, flags ...string) (m *process, spec clientv3.ConfigSpec) {
	t.Helper()
	authority := servertest.NewAuthority(t)
	dir := t.TempDir()
	cert, key := authority.Issue(leaf).Write(t, dir, "server")
	ca := servertest.WriteFile(t, dir, "ca.crt", authority.PEM)
	m = prepare(t, "one")
	m.client = "https" + strings.TrimPrefix(m.client, "http")
	for i := range flags {
		flags[i] = strings.ReplaceAll(flags[i], "CA", ca)
	}
	if err := m.start(t, append([]string{"--cert-file=" + cert, "--key-file=" + key}, flags...)...); err != nil {
		t.Fatal(err)
	}
	return m, clientv3.ConfigSpec{Endpoints: []string{m.client}, Secure: &clientv3.SecureConfig{Cacert: ca}}
}

func TestCertificateThatEnds(t *testing.T) {
	t.Parallel()
	end := time.Now().Add(12 * time.Hour)
	m, spec := secure(t, servertest.Leaf{Hosts: []string{"127.0.0.1"}})
	found := examineAs(t, spec, nil)
	for i, f := range found {
		if before, after, ok := strings.Cut(f.Sentence, " expires on "); ok && f.ID == "certificate-ending" {
			if !strings.HasPrefix(after, end.UTC().Format("2 January 2006")) || !strings.HasSuffix(after, "hours.") {
				t.Errorf("the sentence is %q", f.Sentence)
			}
			found[i].Sentence = before
		}
	}
	expect(t, found, "certificate-ending", "The certificate of "+m.client)
	absent(t, found, "certificate-names", "certificate-untrusted", "certificate-asked", "member-silent")
	absent(t, examineAs(t, spec, func(l *Limits) { l.Certificate = time.Hour }), "certificate-ending")

	plain := "http" + strings.TrimPrefix(m.client, "https")
	spec.Endpoints = []string{plain}
	expect(t, examineAs(t, spec, nil), "tls-expected", plain+" uses TLS, but the client connected without TLS.")
}

func TestCertificateOfStrangers(t *testing.T) {
	t.Parallel()
	m, spec := secure(t, servertest.Leaf{Hosts: []string{"db.example", "10.1.2.3"}})
	found := examineAs(t, spec, nil)
	expect(t, found, "certificate-names", "The certificate of "+m.client+" is not for 127.0.0.1; it is for db.example, 10.1.2.3.")
	absent(t, found, "member-silent", "no-endpoint-answers")
	other := servertest.NewAuthority(t)
	spec.Secure.Cacert = servertest.WriteFile(t, t.TempDir(), "other.crt", other.PEM)
	expect(t, examineAs(t, spec, nil), "certificate-untrusted", "The certificate of "+m.client+" was issued by a CA that is not trusted here: authority of a test.")
}

func TestCertificateIsAsked(t *testing.T) {
	t.Parallel()
	m, spec := secure(t, servertest.Leaf{Hosts: []string{"127.0.0.1"}}, "--client-cert-auth", "--trusted-ca-file=CA")
	expect(t, examineAs(t, spec, nil), "certificate-asked", m.client+" requires a client certificate, and none was given.")
}

func TestPlainWhereTLSIsAsked(t *testing.T) {
	t.Parallel()
	m := single(t)
	asked := "https" + strings.TrimPrefix(m.client, "http")
	found := examineAs(t, clientv3.ConfigSpec{Endpoints: []string{asked}, Secure: &clientv3.SecureConfig{}}, nil)
	expect(t, found, "plain-expected", asked+" does not use TLS, but the client connected with TLS.")
	absent(t, found, "member-silent", "no-endpoint-answers")
}

// A member does not start with an expired certificate, but its certificate may expire while it
// runs. So a simple TLS server presents the certificate here.
func TestCertificateThatDoesNotCount(t *testing.T) {
	t.Parallel()
	authority := servertest.NewAuthority(t)
	begins := time.Now().Add(2 * time.Hour)
	for id, c := range map[string]struct {
		leaf servertest.Leaf
		says string
	}{
		"certificate-ended":     {servertest.Leaf{Hosts: []string{"127.0.0.1"}, Expired: true}, " expired on "},
		"certificate-not-begun": {servertest.Leaf{Hosts: []string{"127.0.0.1"}, From: begins}, " is not valid before "},
	} {
		pair := authority.Issue(c.leaf)
		certificate, err := tls.X509KeyPair(pair.Cert, pair.Key)
		if err != nil {
			t.Fatal(err)
		}
		l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{certificate}})
		if err != nil {
			t.Fatal(err)
		}
		served := make(chan struct{})
		go func() {
			defer close(served)
			for {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				go shakeHands(conn)
			}
		}()
		endpoint := "https://" + l.Addr().String()
		ca := servertest.WriteFile(t, t.TempDir(), "ca.crt", authority.PEM)
		found := examineAs(t, clientv3.ConfigSpec{Endpoints: []string{endpoint}, Secure: &clientv3.SecureConfig{Cacert: ca}}, nil)
		_ = l.Close()
		<-served
		for i, f := range found {
			if before, _, ok := strings.Cut(f.Sentence, c.says); ok {
				found[i].Sentence = before
			}
		}
		expect(t, found, id, "The certificate of "+endpoint)
		if len(found) != 1 {
			t.Errorf("%d conditions were found: %+v", len(found), found)
		}
	}
}

func shakeHands(conn net.Conn) {
	defer conn.Close()
	if t, ok := conn.(*tls.Conn); ok {
		_ = t.Handshake()
	}
}

// TestConnection checks cause and remedy for real failures of a client, and that doctor names the same cause.
func TestConnection(t *testing.T) {
	dir := t.TempDir()
	write := func(name string, content []byte) string { return servertest.WriteFile(t, dir, name, content) }
	start := func(scheme string, flags ...string) *process {
		m := prepare(t, "one")
		m.client, m.peer = scheme+strings.TrimPrefix(m.client, "http"), scheme+strings.TrimPrefix(m.peer, "http")
		if err := m.start(t, flags...); err != nil {
			t.Fatal(err)
		}
		return m
	}
	ca, stranger := servertest.NewAuthority(t), servertest.NewAuthority(t)
	caFile := write("ca.crt", ca.PEM)
	files := func(name string, p servertest.Pair) clientv3.SecureConfig {
		cert, key := p.Write(t, dir, name)
		return clientv3.SecureConfig{Cacert: caFile, Cert: cert, Key: key}
	}
	// The member's certificate begins long before that of its CA.
	server := ca.Issue(servertest.Leaf{Hosts: []string{"127.0.0.1"}, From: time.Now().AddDate(-1, 0, 0)})
	own := files("server", server)
	revoked := ca.Issue(servertest.Leaf{Name: "revoked"})
	outside := start("https", "--cert-file="+own.Cert, "--key-file="+own.Key, "--trusted-ca-file="+caFile, "--client-cert-auth",
		"--client-crl-file="+write("crl", ca.Revoke(revoked)), "--peer-cert-file="+own.Cert, "--peer-key-file="+own.Key)
	plain := start("http")

	secrets, other := tlsconf.NewSecrets(), tlsconf.NewSecrets()
	issue := func(name string, from *tlsconf.Secrets) clientv3.SecureConfig {
		cert, key := from.Issue(name, true, time.Hour)
		return clientv3.SecureConfig{Cacert: write("members.crt", secrets.Authorities()), Cert: write(name+".crt", cert), Key: write(name+".key", key)}
	}
	withdrawn := issue("withdrawn", secrets)
	secrets.RevokeName("withdrawn")
	root := clientv3.SecureConfig{Cacert: tlsconf.WithSecret("", write("secret", secrets.Text()))}
	secret := start("https", "--secret-file="+filepath.Join(dir, "secret"))

	none := clientv3.SecureConfig{InsecureTransport: true}
	for _, c := range []struct {
		endpoint          string
		client            clientv3.SecureConfig
		id, cause, remedy string
	}{
		{plain.client, none, "", "", ""},
		{outside.client, files("good", ca.Issue(servertest.Leaf{Name: "good"})), "", "", ""},
		{secret.client, root, "", "", ""},
		{plain.peer, none, "peer-port", "for the members", "2379"},
		{outside.peer, clientv3.SecureConfig{Cacert: caFile}, "peer-port", "for the members", "2379"},
		{secret.peer, root, "peer-port", "for the members", "2379"},
		{strings.TrimPrefix(plain.client, "http://"), root, "plain-expected", "does not use TLS", plain.client},
		{strings.TrimPrefix(outside.client, "https://"), none, "tls-expected", "uses TLS", outside.client},
		{outside.client, none, "certificate-untrusted", "authority of a test", "--cacert"},
		{outside.client, clientv3.SecureConfig{Cacert: write("revoking.crt", slices.Concat(ca.PEM, pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: ca.Revoke(server)})))}, "certificate-invalid", "is revoked", "--cert-file"},
		{outside.client, clientv3.SecureConfig{Cacert: caFile}, "certificate-asked", "none was given", "--cert and --key"},
		{outside.client, files("expired", ca.Issue(servertest.Leaf{Name: "expired", Expired: true})), "certificate-refused", "it expired on", "a new certificate"},
		{outside.client, files("early", ca.Issue(servertest.Leaf{Name: "early", From: time.Now().Add(time.Hour)})), "certificate-refused", "not valid before", "clocks"},
		{outside.client, files("revoked", revoked), "certificate-refused", "revoked", "a new certificate"},
		{outside.client, files("stranger", stranger.Issue(servertest.Leaf{Name: "x"})), "certificate-refused", "does not trust its CA", "--trusted-ca-file"},
		{strings.TrimPrefix(secret.client, "https://"), none, "tls-expected", "uses TLS", "--secret-file"},
		{secret.client, none, "certificate-untrusted", "the secret", "--secret-file"},
		{secret.client, clientv3.SecureConfig{Cacert: withdrawn.Cacert}, "certificate-asked", "none was given", "--secret-file"},
		{secret.client, withdrawn, "certificate-refused", "it is revoked.", "certificate issue"},
		{secret.client, issue("old", other), "certificate-refused", "which the member does not have", "has been changed"},
		{secret.client, clientv3.SecureConfig{Cacert: tlsconf.WithSecret("", write("old", other.Text()))}, "certificate-untrusted", "the secret", "has been changed"},
	} {
		spec := clientv3.ConfigSpec{Endpoints: []string{c.endpoint}, Secure: &c.client}
		found, lasting := Connection(within(t), Options{Spec: spec, Timeout: time.Minute})
		if c.id == "" {
			if lasting || found != nil && found.ID != "no-leader" {
				t.Errorf("%s with %+v works, but has the finding %+v", c.endpoint, c.client, found)
			}
			continue
		}
		if !lasting || found.ID != c.id || !strings.Contains(found.Sentence, c.cause) || !strings.Contains(found.Advice, c.remedy) {
			t.Errorf("%s with %+v: got %+v, want %s, %q and %q", c.endpoint, c.client, found, c.id, c.cause, c.remedy)
		} else {
			expect(t, examineAs(t, spec, nil)[:1], found.ID, found.Sentence)
		}
	}

	page := servertest.Page(t, within(t), plain.client+"/metrics")
	if strings.Contains(page, "holdfast_member_certificate_end_seconds") {
		t.Error("a member without certificates has a metric for their expiry")
	}
	config, err := tlsconf.NewClientConfig(&clientv3.ConfigSpec{Secure: &own}, nil)
	if err != nil {
		t.Fatal(err)
	}
	m := &probe{}
	m.address, _ = parseEndpoint(outside.client, true)
	m.scrape(within(t), &Options{Timeout: time.Minute}, config.TLS)
	leaf, _ := servertest.CertificateIn(t, own.Cert)
	for _, use := range []string{"client", "peer"} {
		if end := m.metrics.certificateEnds[use]; end != leaf.NotAfter.Unix() {
			t.Errorf("the metric of the %s certificate is %v: %v", use, end, m.metricsErr)
		}
	}
}

// TestAdviceFitsTheCause checks the steps for expired peer certificates, a full disk and growing history.
func TestAdviceFitsTheCause(t *testing.T) {
	summary := func(leader uint64, metrics string, change func(*holdfastpb.OverviewResponse)) *Summary {
		status, err := proto.Marshal(&pb.StatusResponse{Header: &pb.ResponseHeader{MemberId: 1, Revision: 77}, Leader: leader, DbSizeInUse: 9e9, DbSizeQuota: 4e9})
		if err != nil {
			t.Fatal(err)
		}
		o := &holdfastpb.OverviewResponse{Header: &holdfastpb.ResponseHeader{MemberId: 1}, Members: []*holdfastpb.MemberReport{
			{Member: &holdfastpb.Member{Id: 1, Name: "a"}, Status: status, Metrics: metrics + "\nholdfast_setting{name=\"auto-compaction\"} 0", Details: &holdfastpb.MemberDetails{}}}}
		change(o)
		return Summarize(o, nil)
	}
	noSpace := func(o *holdfastpb.OverviewResponse) {
		o.Alarms = append(o.Alarms, &holdfastpb.OverviewAlarm{Member: 1, Type: int32(pb.AlarmType_NOSPACE)})
	}
	steps := fmt.Sprint(summary(1, "holdfast_live_bytes 1e9", noSpace).Verdict.Steps)
	if !strings.Contains(steps, "delete keys") {
		t.Errorf("no step helps if live keys fill the disk: %s", steps)
	}
	if v := summary(1, "holdfast_live_bytes 1e9", noSpace).Verdict; v.Next != "holdfast events --incidents" ||
		v.Steps[1].Command != "holdfast compaction 77" || !strings.Contains(fmt.Sprint(v.Steps), "--auto-compaction-retention") {
		t.Errorf("for a disk full of history: %+v", v)
	}
	if v := summary(1, "holdfast_live_bytes 4e9", noSpace).Verdict; v.Next != "" || !strings.Contains(fmt.Sprint(v.Steps), "--quota-backend-bytes") {
		t.Errorf("for a reached quota: %+v", v)
	}
	const disk = "\nholdfast_setting{name=\"min-free-bytes\"} 2e8\nholdfast_disk_free_bytes "
	for metrics, want := range map[string]string{
		"holdfast_live_bytes 4.2e9" + disk + "9e9": "less than 3.5 GB, or raise --quota-backend-bytes above 4.8 GB",
		"holdfast_live_bytes 9.1e9" + disk + "9e9": "above 11 GB", // 10.4 GB are needed
		"holdfast_live_bytes 3.3e9" + disk + "1e8": "Free space on the member's disk",
		"holdfast_live_bytes 1e9" + disk + "9e9":   "has space now", // no reason to discard the history
	} {
		if v := summary(1, metrics, noSpace).Verdict; v.Next != "" || !strings.Contains(fmt.Sprint(v.Steps), want) {
			t.Errorf("for %q: %+v", metrics, v)
		}
	}
	ofNobody := func(o *holdfastpb.OverviewResponse) {
		o.Alarms = append(o.Alarms, &holdfastpb.OverviewAlarm{Type: int32(pb.AlarmType_NOSPACE)})
	}
	if v := summary(1, "", ofNobody).Verdict; !strings.Contains(fmt.Sprint(v.Steps), "holdfast alarm disarm") {
		t.Errorf("for an alarm of no member: %+v", v)
	}
	unchanged := func(*holdfastpb.OverviewResponse) {}
	for bytes, want := range map[string]bool{"5e9": true, "5e5": false} {
		facts := fmt.Sprint(summary(1, "holdfast_pinned_bytes "+bytes, unchanged).Facts)
		if strings.Contains(facts, "B on a; it is freed when backups") != want {
			t.Errorf("with %s pinned bytes: %s", bytes, facts)
		}
	}
	expect(t, summary(1, "holdfast_live_bytes 1e9\nholdfast_disk_free_bytes 2e10", unchanged).Findings, "history-fills-disk",
		"History is filling the disk of a: it takes 8.0 GB, 20 GB are free, and there is no auto-compaction.")
	absent(t, summary(1, "holdfast_live_bytes 1e9\nholdfast_disk_free_bytes 3e10", unchanged).Findings, "history-fills-disk")
	withNames := "holdfast_live_bytes 1e9\nholdfast_disk_free_bytes 2e10\nholdfast_kept_names_bytes 7e9"
	absent(t, summary(1, withNames, unchanged).Findings, "history-fills-disk")
	const byItself = "holdfast_compacts_when_short 1\nholdfast_live_bytes 1e9\nholdfast_disk_free_bytes "
	absent(t, summary(1, byItself+"2e10", unchanged).Findings, "history-fills-disk", "history-will-shrink")
	expect(t, summary(1, byItself+"3e9", unchanged).Findings, "history-will-shrink",
		"History takes 8.0 GB at a, and 3.0 GB are free. When space is short, the cluster will discard the older half "+
			"of it, but nothing of the last hour.")
	v := summary(0, "", func(o *holdfastpb.OverviewResponse) {
		o.Members[0].Details.Certificates = []*holdfastpb.MemberCertificate{{Peer: true, NotAfter: 1}}
	}).Verdict
	if v.Health != Unavailable || !strings.Contains(v.Steps[0].Text, "--peer-cert-file") {
		t.Errorf("without a leader and with an expired peer certificate: %+v", v)
	}
}

// A CA that expires, and a renewed peer certificate that other members would refuse, are reported in time.
func TestCertificatesThatFailLater(t *testing.T) {
	t.Parallel()
	authority, dir := servertest.NewAuthority(t), t.TempDir()
	cert, key := authority.Issue(servertest.Leaf{}).Write(t, dir, "peer")
	m := prepare(t, "one")
	if err := m.start(t, "--peer-cert-file="+cert, "--peer-key-file="+key, "--peer-client-cert-auth",
		"--peer-trusted-ca-file="+servertest.WriteFile(t, dir, "ca.crt", authority.PEM)); err != nil {
		t.Fatal(err)
	}
	spec := clientv3.ConfigSpec{Endpoints: []string{m.client}}
	absent(t, examineAs(t, spec, func(l *Limits) { l.Certificate = time.Hour }), "certificate-ending", "peer-certificate-usage")
	servertest.WriteFile(t, dir, "peer.key", []byte("no key"))
	expect(t, examineAs(t, spec, nil), "tls-files-unusable",
		"A TLS file of "+m.client+" is missing or invalid. The member uses the previous version, "+
			"but would not start again. The reason: the key "+key+
			`: it holds no private key: there is no "-----BEGIN PRIVATE KEY-----".`)
	for _, leaf := range []servertest.Leaf{{OnlyClient: true}, {OnlyServer: true}} {
		authority.Issue(leaf).Write(t, dir, "peer")
		absent(t, examineAs(t, spec, nil), "tls-files-unusable")
		expect(t, examineAs(t, spec, nil), "peer-certificate-usage",
			"The peer certificate of "+m.client+" lacks the key usage serverAuth or clientAuth, so other members refuse its new connections.")
	}
	var said string
	for _, f := range examineAs(t, spec, func(l *Limits) { l.Certificate = 2 * tlsconf.Year }) {
		said += f.Sentence
	}
	if !strings.Contains(said, "the peer CA of "+m.client+" expires") {
		t.Error(said)
	}
}
