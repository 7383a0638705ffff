package packaging

import (
	"strings"
	"testing"
)

// TestClientCertificates: a new release requires certificates, and no upgrade, restore or new installation over old
// volumes changes that by itself. The chart asks where it cannot know.
func TestClientCertificates(t *testing.T) {
	const (
		asks      = "Set tls.clientCertificates"
		oldRecord = `{apiVersion: v1, kind: ConfigMap, metadata: {name: holdfast-members,
  annotations: {holdfast/scheme: https}}}`
		clientsCA = `{apiVersion: v1, kind: Secret, metadata: {name: holdfast-clients-ca}}`
		secret    = "tls: {secret: own}\n"
		restore   = "restore: {from: a}\n"
	)
	before := map[string]map[string]string{}
	for _, value := range []string{"true", "false"} {
		files, err := render(parse(t, "tls: {secret: own, clientCertificates: "+value+"}"), nil)
		if err != nil {
			t.Fatal(err)
		}
		before[value] = files
	}
	set := func(value string) string { return before[value]["statefulset.yaml"] }
	record := func(value string) string { return before[value]["members.yaml"] }
	for _, c := range []struct {
		what, values string
		installs     bool
		objects      []string
		want         string
	}{
		{"a new release", "", true, nil, "true"},
		{"a new release beside the record of a deleted one", "", true, []string{record("false")}, "true"},
		{"an upgrade of an open release", secret, false, []string{set("false"), oldRecord}, "false"},
		{"an upgrade without the values", secret, false, []string{set("true"), oldRecord}, "true"},
		{"an upgrade that opens", "tls: {secret: own, clientCertificates: false}", false, []string{set("true")},
			"false"},
		{"a restore of an open release", secret + restore, true, []string{record("false")}, "false"},
		{"a restore of a closed release", secret + restore, true, []string{record("true")}, "true"},
		{"an installation over volumes", secret, true, []string{record("true"), claim(0)}, "true"},
		{"a restore of an earlier chart's defaults", restore, true, []string{oldRecord}, "false"},
		{"a restore of an earlier chart with clients", restore, true, []string{oldRecord, clientsCA}, asks},
		{"a tool that only renders", secret, true, nil, asks},
	} {
		files, err := renderRelease(parse(t, c.values), holding(t, c.objects...), c.installs)
		if err != nil || c.want == asks {
			if err == nil || !strings.Contains(err.Error(), c.want) || c.want != asks {
				t.Errorf("%s: %v, want %s", c.what, err, c.want)
			}
			continue
		}
		requires := strings.Contains(files["statefulset.yaml"], "- --client-cert-auth\n")
		isRecorded := strings.Contains(files["members.yaml"], `"holdfast/client-certificates":"`+c.want+`"`)
		if requires != (c.want == "true") || !isRecorded {
			t.Errorf("%s requires certificates: %t, want %s. It records:\n%s", c.what, requires, c.want,
				files["members.yaml"])
		}
		if hasSecret := strings.Contains(files["tls.yaml"], `"holdfast-client-app"`); hasSecret != (c.values == "") ||
			hasSecret != strings.Contains(files["NOTES.txt"], "secretName: holdfast-client-app}") {
			t.Errorf("%s has a Secret for clients: %t. Its notes:\n%s", c.what, hasSecret, files["NOTES.txt"])
		}
	}
}

// TestAllowedPeerName: with the user's CA, only a certificate for a member's name passes for a member. A second rule
// would keep the members from starting, and members outside the release have other names.
func TestAllowedPeerName(t *testing.T) {
	for values, want := range map[string]bool{
		"":                                    true,
		"settings: {peer-cert-allowed-cn: a}": false,
		"settings: {peer-cert-allowed-hostname: a}":                   false,
		"extraEnv: [{name: HOLDFAST_PEER_CERT_ALLOWED_CN, value: a}]": false,
	} {
		set := mustRender(t, values, nil)["statefulset.yaml"]
		if strings.Contains(set, "- --peer-cert-allowed-hostname=holdfast-0.holdfast-members\n") != want {
			t.Errorf("with %q, the first pod's name must be the allowed one: %t", values, want)
		}
	}
}
