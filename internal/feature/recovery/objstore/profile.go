package objstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// profile has the settings of one profile in Amazon's shared files.
type profile map[string]string

// has reports whether any of the settings has a value.
func (p profile) has(keys ...string) bool {
	return slices.ContainsFunc(keys, func(key string) bool { return p[key] != "" })
}

func (p profile) hasKeys() bool { return p.has("aws_access_key_id", "aws_secret_access_key") }

func (p profile) hasSSO() bool {
	return p.has("sso_session", "sso_start_url", "sso_account_id", "sso_role_name")
}

func (p profile) hasRoleSource() bool {
	return p.has("source_profile", "credential_source", "web_identity_token_file")
}

// namesCredentials reports whether the profile asks for an identity, even in an incomplete or unsupported way.
func (p profile) namesCredentials() bool {
	hasRole := p.has("role_arn") || p.hasRoleSource()
	hasOther := p.hasSSO() || p.has("credential_process", "login_session")
	return p.hasKeys() || hasRole || hasOther
}

func (p profile) keys() credentials.Value {
	return credentials.Value{
		AccessKeyID:     p["aws_access_key_id"],
		SecretAccessKey: p["aws_secret_access_key"],
		SessionToken:    p["aws_session_token"],
		SignerType:      credentials.SignatureV4,
	}
}

// fromProfile returns the credentials of a profile. through has the profiles whose source_profile has led to it.
func (s *credentialChain) fromProfile(
	ctx context.Context, files *sharedFiles, name string, through []string,
) (value credentials.Value, err error) {
	p, where := files.profiles[name], strings.Join(files.paths, " or ")
	switch {
	case p == nil:
		return value, fmt.Errorf("there is no such profile in %s", where)
	case p.hasKeys() && (len(through) > 0 || !p.has("role_arn")):
		return p.keys(), nil // keys end a chain, so a profile can be its own source
	case slices.Contains(through, name):
		return value, errors.New("the settings source_profile form a loop")
	case p.has("role_arn"):
		value, err = s.fromRole(ctx, files, p, append(through, name))
		return value, describe("role_arn "+p["role_arn"], err)
	case p.hasSSO():
		sso := &credentials.FileAWSCredentials{Profile: name}
		return sso.RetrieveWithCredContext(&credentials.CredContext{Client: s.client, Context: ctx})
	case p.has("credential_process"):
		value, err = fromProcess(ctx, p["credential_process"])
		return value, describe("credential_process", err)
	}
	return value, fmt.Errorf("it has no aws_access_key_id, role_arn, credential_process or sso_session in %s", where)
}

// fromRole assumes the role of a profile.
func (s *credentialChain) fromRole(
	ctx context.Context, files *sharedFiles, p profile, through []string,
) (none credentials.Value, err error) {
	role, err := s.newRoleRequest(p)
	if err != nil {
		return none, err
	}
	var caller credentials.Value
	var source string
	switch {
	case p.has("source_profile") && p.has("credential_source"):
		return none, errors.New("only one of source_profile and credential_source may be set")
	case p.has("web_identity_token_file"):
		return role.withToken(ctx, p["web_identity_token_file"])
	case p.has("source_profile"):
		source = fmt.Sprintf("source_profile %q", p["source_profile"])
		caller, err = s.fromProfile(ctx, files, p["source_profile"], through)
	case p.has("credential_source"):
		source = "credential_source " + p["credential_source"]
		caller, err = s.fromCredentialSource(ctx, p["credential_source"])
	case p.hasKeys():
		source, caller = "the profile's keys", p.keys()
	default:
		return none, errors.New("it needs source_profile, credential_source or web_identity_token_file")
	}
	if err = cmp.Or(err, checkKeys(caller)); err != nil {
		return none, describe(source, err)
	}
	return role.withKeys(ctx, caller)
}

// fromCredentialSource returns the credentials that the setting credential_source names. The library chooses among
// the platform's roles by the variables, so these must agree with the setting.
func (s *credentialChain) fromCredentialSource(ctx context.Context, source string) (none credentials.Value, err error) {
	const machine, container = "Ec2InstanceMetadata", "EcsContainer"
	switch variable := roleVariable(); {
	case source == "Environment":
		return fromVariables(), nil
	case source != machine && source != container:
		return none, fmt.Errorf("it must be Environment, %s or %s", machine, container)
	case variable == webIdentityVariable, source == machine && variable != "":
		return none, fmt.Errorf("%s names another source; unset it", variable)
	case source == container && variable == "":
		return none, fmt.Errorf("neither %s nor %s is set", containerRelativeVariable, containerFullVariable)
	}
	return s.fromPlatform(ctx)
}

// describe puts the setting that has failed before an error. It returns nil for nil.
func describe(setting string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", setting, err)
}
