package objstore

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// identities is the token service, the instance metadata and the container endpoint, on loopback. The key id of an
// assumed role tells the caller, the role, the session and the external id.
type identities struct {
	dir            string
	expand         *strings.Replacer
	machine, roles atomic.Int64 // requests
}

var signedBy = regexp.MustCompile(`Credential=([^/]+)/`)

func (i *identities) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	const keys = `{"Code":"Success","AccessKeyId":%q,"SecretAccessKey":"s","Expiration":"2099-01-01T00:00:00Z"}`
	const namespace = `xmlns="https://sts.amazonaws.com/doc/2011-06-15/"`
	switch role := r.FormValue("RoleArn"); {
	case role == "denied":
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, `<ErrorResponse %s><Error><Message>not trusted</Message></Error></ErrorResponse>`, namespace)
	case role != "":
		i.roles.Add(1)
		caller, year := r.FormValue("WebIdentityToken"), 2099
		if m := signedBy.FindStringSubmatch(r.Header.Get("Authorization")); m != nil {
			caller = m[1]
		}
		if role == "ended" {
			year = 2001
		}
		id := caller + "-" + role + "-" + r.FormValue("RoleSessionName") + r.FormValue("ExternalId")
		fmt.Fprintf(w, `<%[1]sResponse %[2]s><%[1]sResult><Credentials><AccessKeyId>%[3]s</AccessKeyId>`+
			`<SecretAccessKey>s</SecretAccessKey><Expiration>%[4]d-01-01T00:00:00Z</Expiration>`+
			`</Credentials></%[1]sResult></%[1]sResponse>`, r.FormValue("Action"), namespace, id, year)
	case r.URL.Path == "/pod":
		fmt.Fprintf(w, keys, "pod")
	case i.machine.Add(1) > 0 && strings.HasSuffix(r.URL.Path, "/name"):
		fmt.Fprintf(w, keys, "machine")
	default:
		fmt.Fprint(w, "name")
	}
}

// write writes a file. In text, | ends a line, DIR is the folder and SERVICE is the server's URL.
func (i *identities) write(t *testing.T, name, text string) {
	check(t, os.WriteFile(filepath.Join(i.dir, name), []byte(i.expand.Replace(text)), 0o700))
}

// newIdentities starts the services and a store on a machine that has a role. It selects the profile p, whose settings
// begin config, and then sets variables.
func newIdentities(t *testing.T, config, variables string) (*identities, *testStore) {
	i, s := &identities{dir: t.TempDir()}, newTestStore(t)
	service := httptest.NewServer(i)
	t.Cleanup(service.Close)
	i.expand = strings.NewReplacer("|", "\n", "DIR", i.dir, "SERVICE", service.URL)
	const usual = `AWS_EC2_METADATA_SERVICE_ENDPOINT=SERVICE AWS_ENDPOINT_URL_STS=SERVICE AWS_EC2_METADATA_DISABLED=
		AWS_ACCESS_KEY_ID= AWS_SECRET_ACCESS_KEY= AWS_PROFILE=p HOME=DIR
		AWS_CONFIG_FILE=DIR/config AWS_SHARED_CREDENTIALS_FILE=DIR/credentials `
	for variable := range strings.FieldsSeq(usual + variables) {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, i.expand.Replace(value))
	}
	i.write(t, "config", "[profile p]|"+config)
	i.write(t, "credentials", "[base]|aws_access_key_id=base|aws_secret_access_key=s")
	i.write(t, "token", "token|")
	for _, name := range []string{"helper", "my helper"} {
		i.write(t, name, `#!/bin/sh|echo '{"Version":1,"AccessKeyId":"helper'$#'","SecretAccessKey":"s"}'`)
	}
	return i, s
}

// Requests are signed by the identity that the settings name.
func TestNamedCredentialsWork(t *testing.T) {
	const ownKeys = "aws_access_key_id=own|aws_secret_access_key=s|"
	for _, c := range []struct{ keyID, config, variables string }{
		{"base", "", "AWS_PROFILE=base"},
		{"own", ownKeys + "s3 =|  addressing_style = path", ""},
		{"variable", ownKeys, "AWS_ACCESS_KEY_ID=variable AWS_SECRET_ACCESS_KEY=s"},
		{"machine", "[default]|region=eu-west-1", "AWS_PROFILE= AWS_SHARED_CREDENTIALS_FILE="},
		{"base-r-holdfast", "[default]|role_arn=r|source_profile=base", "AWS_PROFILE="},
		{"base-r-night42", "role_arn=r|source_profile=base|role_session_name=night|external_id=42", ""},
		{"own-r-holdfast", ownKeys + "role_arn=r|source_profile=p", ""},
		{"base-q-holdfast-r-holdfast", "role_arn=r|source_profile=q|[profile q]|role_arn=q|source_profile=base", ""},
		{"machine-r-holdfast", "role_arn=r|credential_source=Ec2InstanceMetadata", ""},
		{"pod-r-holdfast", "role_arn=r|credential_source=EcsContainer",
			"AWS_CONTAINER_CREDENTIALS_FULL_URI=SERVICE/pod"},
		{"variable-r-holdfast", "role_arn=r|credential_source=Environment",
			"AWS_ACCESS_KEY_ID=variable AWS_SECRET_ACCESS_KEY=s"},
		{"token-r-night", "role_arn=r|web_identity_token_file=DIR/token|role_session_name=night",
			"AWS_ROLE_ARN=other AWS_WEB_IDENTITY_TOKEN_FILE=DIR/token"},
		{"helper0", "credential_process=DIR/helper", ""},
		{"helper0", `credential_process="DIR/my helper"`, ""},
		{"helper2", `credential_process="DIR/my helper" 'a b' "c"`, ""},
	} {
		t.Run(c.keyID, func(t *testing.T) {
			i, s := newIdentities(t, c.config, c.variables)
			s.keyID = c.keyID
			check(t, s.open(t, "").Put(t.Context(), "1", nil))
			if asked := i.machine.Load() > 0; asked != strings.HasPrefix(c.keyID, "machine") {
				t.Errorf("asked for the role of the machine: %v", asked)
			}
		})
	}
}

// Named credentials that cannot be used are an error with their name. The role of the machine never replaces them.
func TestNamedCredentialsFailByName(t *testing.T) {
	for n, c := range []struct{ want, config, variables string }{
		{`"misspelt": there is no such profile in .*config`, "", "AWS_PROFILE=misspelt"},
		{`"p": it has no aws_access_key_id`, "region=eu-west-1", ""},
		{`"p": it has no .*role_arn`, "web_identity_token_file=DIR/token", ""},
		{`"p": the secret access key is missing`, "aws_access_key_id=half", ""},
		{`"default": .*config has a line`, "hidden", "AWS_PROFILE="},
		{`"default": role_arn r: it needs source_profile`, "[default]|role_arn=r", "AWS_PROFILE="},
		{`"p".*source_profile "gone": there is no`, "role_arn=r|source_profile=gone", ""},
		{`"p".*loop`, "role_arn=r|source_profile=q|[profile q]|role_arn=q|source_profile=p", ""},
		{`"p": role_arn denied: not trusted`, "role_arn=denied|source_profile=base", ""},
		{`"p": role_arn denied: .*not trusted`, "role_arn=denied|web_identity_token_file=DIR/token", ""},
		{`"p".*web_identity_token_file.*gone`, "role_arn=r|web_identity_token_file=DIR/gone", ""},
		{`"p".*mfa_serial`, "role_arn=r|source_profile=base|mfa_serial=1", ""},
		{`"p".*duration_seconds`, "role_arn=r|source_profile=base|duration_seconds=1h", ""},
		{`"p".*EcsContainer: neither`, "role_arn=r|credential_source=EcsContainer", ""},
		{`"p".*Ec2: it must be`, "role_arn=r|credential_source=Ec2", ""},
		{`"p".*sso_role_name`, "sso_session=office", ""},
		{`"p": credential_process: .*gone`, "credential_process=DIR/gone hidden", ""},
		{`"p".*exit status 3: "locked"`, "credential_process=sh -c 'echo locked >&2 && exit 3'", ""},
		{`"p".*not credentials in JSON`, "credential_process=echo hidden", ""},
		{`"p": the access key id is missing`, "credential_process=echo {}", ""},
		{`"p".*more than 1 MiB`, "credential_process=head -c 2000000 /dev/zero", ""},
		{`AWS_SECRET_ACCESS_KEY: the secret`, "", "AWS_PROFILE= AWS_ACCESS_KEY_ID=half"},
		{`AWS_ROLE_ARN: AWS_WEB`, "", "AWS_PROFILE= AWS_ROLE_ARN=r"},
		{`AWS_SHARED_CREDENTIALS_FILE: .*gone`, "", "AWS_PROFILE= AWS_SHARED_CREDENTIALS_FILE=DIR/gone"},
		{`AWS_SHARED_CREDENTIALS_FILE: .*profile default`, "", "AWS_PROFILE="},
		{`AWS_CONFIG_FILE: .*gone`, "", "AWS_PROFILE= AWS_SHARED_CREDENTIALS_FILE= AWS_CONFIG_FILE=DIR/gone"},
	} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			i, s := newIdentities(t, c.config, c.variables)
			s.keyID = "machine"
			said := fmt.Sprint(s.open(t, "").Put(t.Context(), "1", nil))
			if !regexp.MustCompile(c.want).MatchString(said) || strings.Contains(said, "hidden") {
				t.Errorf("the error is %s, want %s", said, c.want)
			}
			if i.machine.Load() > 0 {
				t.Error("asked for the role of the machine")
			}
		})
	}
}

// The credentials of a role are kept until they end. Keys in a file can be replaced at any time.
func TestCredentialsAreRenewed(t *testing.T) {
	i, s := newIdentities(t, "", "")
	b := s.open(t, "")
	put := func(keyID, config string) {
		t.Helper()
		i.write(t, "config", "[profile p]|"+config)
		s.change(func() { s.keyID = keyID })
		check(t, b.Put(t.Context(), "1", nil))
	}
	put("old", "aws_access_key_id=old|aws_secret_access_key=s")
	put("new", "aws_access_key_id=new|aws_secret_access_key=s")
	put("base-ended-holdfast", "role_arn=ended|source_profile=base")
	i.roles.Store(0)
	for range 3 {
		put("base-r-holdfast", "role_arn=r|source_profile=base")
	}
	if n := i.roles.Load(); n != 1 {
		t.Errorf("the role was assumed %d times", n)
	}
}

// An explicit Amazon endpoint keeps its name. The test only signs URLs, and sends nothing.
func TestAmazonEndpoints(t *testing.T) {
	newTestStore(t)
	const dualStack = "s3.dualstack.eu-west-1.amazonaws.com"
	for _, host := range []string{
		"", dualStack, "s3.eu-west-1.amazonaws.com", "bucket.vpce-1a-2b.s3.eu-west-1.vpce.amazonaws.com",
	} {
		for _, inVariable := range []bool{false, true} {
			location := "s3://backups?region=eu-west-1"
			t.Setenv("AWS_ENDPOINT_URL", "")
			if host != "" && inVariable {
				t.Setenv("AWS_ENDPOINT_URL", "https://"+host)
			} else if host != "" {
				location += "&endpoint=https://" + host
			}
			b, err := Open(vfs.Default, location)
			check(t, err)
			signed, err := b.(*s3Store).client.PresignedGetObject(t.Context(), "backups", "1", time.Minute, nil)
			check(t, err)
			if signed.Host != "backups."+cmp.Or(host, dualStack) {
				t.Errorf("requests for %q go to %s", host, signed.Host)
			}
		}
	}
}
