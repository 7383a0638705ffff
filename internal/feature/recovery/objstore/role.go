package objstore

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"holdfast/internal/lib/directory"
)

// maxCredentialBytes limits a token file, the response to it, and the output of a credential_process.
const maxCredentialBytes = 1 << 20

// roleRequest asks the Security Token Service (STS) for the credentials of a profile's role.
type roleRequest struct {
	client   *http.Client
	endpoint string
	options  credentials.STSAssumeRoleOptions
}

func (s *credentialChain) newRoleRequest(p profile) (r roleRequest, err error) {
	if p.has("mfa_serial") {
		return r, errors.New("mfa_serial is not supported, because nobody could type the code at each renewal")
	}
	seconds, err := strconv.Atoi(cmp.Or(p["duration_seconds"], "3600"))
	if err != nil || seconds <= 0 {
		return r, fmt.Errorf("duration_seconds is %q, but must be a positive number", p["duration_seconds"])
	}
	region := cmp.Or(os.Getenv("AWS_REGION"), p["region"], s.region, "us-east-1")
	regional := "https://sts." + region + ".amazonaws.com"
	if strings.HasPrefix(region, "cn-") {
		regional += ".cn"
	}
	return roleRequest{
		client:   s.client,
		endpoint: cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), os.Getenv("AWS_ENDPOINT_URL"), regional),
		options: credentials.STSAssumeRoleOptions{
			Location:        region,
			RoleARN:         p["role_arn"],
			RoleSessionName: cmp.Or(p["role_session_name"], "holdfast"),
			ExternalID:      p["external_id"],
			DurationSeconds: seconds,
		},
	}, nil
}

// withKeys assumes the role with the credentials of another identity.
func (r roleRequest) withKeys(ctx context.Context, caller credentials.Value) (credentials.Value, error) {
	o := r.options
	o.AccessKey, o.SecretKey, o.SessionToken = caller.AccessKeyID, caller.SecretAccessKey, caller.SessionToken
	role := &credentials.STSAssumeRole{Client: r.client, STSEndpoint: r.endpoint, Options: o}
	return role.RetrieveWithCredContext(&credentials.CredContext{Context: ctx})
}

// withToken assumes the role with the web identity token in a file. The library's providers do not fit: one cannot
// send role_session_name, and the other prefers the role in the variables.
func (r roleRequest) withToken(ctx context.Context, path string) (none credentials.Value, err error) {
	token, err := directory.ReadAtMost(vfs.Default, path, maxCredentialBytes)
	if err != nil {
		return none, describe("web_identity_token_file", err)
	}
	form := url.Values{
		"Action":           {"AssumeRoleWithWebIdentity"},
		"Version":          {credentials.STSVersion},
		"RoleArn":          {r.options.RoleARN},
		"RoleSessionName":  {r.options.RoleSessionName},
		"DurationSeconds":  {strconv.Itoa(r.options.DurationSeconds)},
		"WebIdentityToken": {strings.TrimSpace(string(token))},
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, r.endpoint, strings.NewReader(form.Encode()))
	if err != nil {
		return none, err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	response, err := r.client.Do(request)
	if err != nil {
		return none, err
	}
	defer response.Body.Close()
	var answer struct {
		Result  credentials.WebIdentityResult `xml:"AssumeRoleWithWebIdentityResult"`
		Message string                        `xml:"Error>Message"`
	}
	err = xml.NewDecoder(io.LimitReader(response.Body, maxCredentialBytes)).Decode(&answer)
	if response.StatusCode != http.StatusOK {
		why := cmp.Or(answer.Message, response.Status)
		return none, fmt.Errorf("%s refuses the token in %s: %s", r.endpoint, path, why)
	}
	if err != nil {
		return none, fmt.Errorf("read the response of %s: %w", r.endpoint, err)
	}
	got := answer.Result.Credentials
	return credentials.Value{
		AccessKeyID:     got.AccessKey,
		SecretAccessKey: got.SecretKey,
		SessionToken:    got.SessionToken,
		Expiration:      got.Expiration,
		SignerType:      credentials.SignatureV4,
	}, nil
}
