package objstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// The time limits of one request for credentials, and of all requests and programs that one renewal needs.
const (
	credentialsTimeout = 15 * time.Second
	renewalTimeout     = time.Minute
)

// The variables that name the role of a service account, a pod or a container, in their order of precedence.
const (
	webIdentityVariable       = "AWS_WEB_IDENTITY_TOKEN_FILE"
	containerRelativeVariable = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"
	containerFullVariable     = "AWS_CONTAINER_CREDENTIALS_FULL_URI"
)

// credentialChain finds credentials where tools for S3 look: the AWS_ variables, a profile, the role of the pod or
// container, and the role of the machine. The settings alone choose the source. If that source fails, no other is
// tried, because requests would then run under an identity that the user has not asked for.
type credentialChain struct {
	credentials.Expiry // credentials without an end are read again for each request, so files can be replaced

	client         *http.Client
	region         string                 // of the bucket; may be empty
	unsignedReason atomic.Pointer[string] // why requests are not signed; nil while they are
}

func newCredentialChain(transport http.RoundTripper, region string) *credentialChain {
	return &credentialChain{client: &http.Client{Transport: transport, Timeout: credentialsTimeout}, region: region}
}

// RetrieveWithCredContext implements credentials.Provider.
func (s *credentialChain) RetrieveWithCredContext(c *credentials.CredContext) (credentials.Value, error) {
	ctx := context.Background()
	if c != nil && c.Context != nil {
		ctx = c.Context
	}
	ctx, cancel := context.WithTimeout(ctx, renewalTimeout)
	defer cancel()
	source, value, err := s.fromNamedSource(ctx)
	if source == "" {
		value = s.fromMachineOrNone(ctx)
	} else if err = cmp.Or(err, checkKeys(value)); err != nil {
		return credentials.Value{}, fmt.Errorf("get the credentials of %s: %w", source, err)
	}
	if !value.SignerType.IsAnonymous() {
		s.unsignedReason.Store(nil)
	}
	s.SetExpiration(value.Expiration, credentials.DefaultExpiryWindow)
	return value, nil
}

// Retrieve implements credentials.Provider.
func (s *credentialChain) Retrieve() (credentials.Value, error) {
	return s.RetrieveWithCredContext(nil)
}

// fromNamedSource asks the first source that the user has named. source describes it, and is empty if there is none.
func (s *credentialChain) fromNamedSource(ctx context.Context) (source string, value credentials.Value, err error) {
	chosen := cmp.Or(os.Getenv("AWS_PROFILE"), os.Getenv("AWS_DEFAULT_PROFILE"))
	name := cmp.Or(chosen, "default")
	files, err := readSharedFiles(chosen != "")
	// Keys in the variables come first, unless the chosen profile is to assume its role with them.
	forRole := err == nil && files.profiles[chosen]["credential_source"] == "Environment"
	if value = fromVariables(); !forRole && (value.AccessKeyID != "" || value.SecretAccessKey != "") {
		return "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", value, nil
	}
	source = fmt.Sprintf("the AWS profile %q", name)
	if err != nil {
		return source, value, err
	}
	if chosen != "" || files.profiles[name].namesCredentials() {
		value, err = s.fromProfile(ctx, files, name, nil)
		return source, value, err
	}
	if variable := roleVariable(); variable != "" {
		value, err = s.fromPlatform(ctx)
		return "the pod or container (" + variable + ")", value, err
	}
	if os.Getenv("AWS_ROLE_ARN") != "" {
		return "AWS_ROLE_ARN", value, errors.New(webIdentityVariable + " is not set")
	}
	// A file that the user has named was meant to have the credentials. An empty one only switches off ~/.aws.
	for _, variable := range []string{credentialsFileVariable, configFileVariable} {
		path := os.Getenv(variable)
		if path == "" {
			continue
		}
		info, err := os.Stat(path)
		if err == nil && info.Size() > 0 && variable == credentialsFileVariable {
			err = fmt.Errorf("%s has no credentials in the profile default: choose one with AWS_PROFILE", path)
		}
		if err != nil {
			return variable, value, err
		}
	}
	return "", value, nil
}

// fromMachineOrNone returns the role of the machine. Without one requests are not signed, which is enough for a public
// bucket.
func (s *credentialChain) fromMachineOrNone(ctx context.Context) credentials.Value {
	value, err := s.fromPlatform(ctx)
	if err == nil {
		return value
	}
	why := "no credentials are in the AWS_ variables or the shared file, and the machine has none: " + err.Error()
	s.unsignedReason.Store(&why)
	return credentials.Value{SignerType: credentials.SignatureAnonymous}
}

// fromPlatform returns the role that roleVariable names, or else that of the machine.
func (s *credentialChain) fromPlatform(ctx context.Context) (credentials.Value, error) {
	role := &credentials.IAM{Client: s.client} // it reads the same variables
	switch roleVariable() {
	case webIdentityVariable:
		role.Endpoint = os.Getenv("AWS_ENDPOINT_URL_STS")
	case "":
		if strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") {
			return credentials.Value{}, errors.New("AWS_EC2_METADATA_DISABLED is true")
		}
		role.Endpoint = strings.TrimRight(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
	}
	return role.RetrieveWithCredContext(&credentials.CredContext{Context: ctx})
}

// roleVariable returns the variable that names the role of a service account, pod or container, or "".
func roleVariable() string {
	for _, name := range []string{webIdentityVariable, containerRelativeVariable, containerFullVariable} {
		if os.Getenv(name) != "" {
			return name
		}
	}
	return ""
}

func fromVariables() credentials.Value {
	value, _ := new(credentials.EnvAWS).RetrieveWithCredContext(nil) // it never fails
	return value
}

// checkKeys refuses incomplete credentials, with which the library would send unsigned requests.
func checkKeys(value credentials.Value) error {
	switch {
	case value.AccessKeyID == "":
		return errors.New("the access key id is missing")
	case value.SecretAccessKey == "":
		return errors.New("the secret access key is missing")
	}
	return nil
}
