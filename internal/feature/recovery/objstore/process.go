package objstore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"
	"unicode"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// processLifetime is how long a program's credentials are used if it gives no end. It need not run for each request.
const processLifetime = 5 * time.Minute

// fromProcess runs the command of the setting credential_process. It uses no shell, because the image has none.
// Errors quote neither the arguments nor the standard output, which may have secrets.
func fromProcess(ctx context.Context, line string) (none credentials.Value, err error) {
	words, err := splitCommand(line)
	if err != nil {
		return none, err
	}
	var output, complaint limitedOutput
	program := exec.CommandContext(ctx, words[0], words[1:]...)
	program.Stdout, program.Stderr = &output, &complaint
	program.WaitDelay = time.Second // a child of the program, such as an agent, may keep the pipes open
	err = program.Run()
	if err = cmp.Or(output.err, ctx.Err(), err); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		if said := strings.TrimSpace(string(complaint.content)); said != "" {
			err = fmt.Errorf("%w: %.300q", err, said)
		}
		return none, describe(words[0], err)
	}
	var got struct {
		AccessKeyID, SecretAccessKey, SessionToken string
		Expiration                                 time.Time
	}
	if json.Unmarshal(output.content, &got) != nil {
		return none, fmt.Errorf("the output of %s is not credentials in JSON", words[0])
	}
	return credentials.Value{
		AccessKeyID:     got.AccessKeyID,
		SecretAccessKey: got.SecretAccessKey,
		SessionToken:    got.SessionToken,
		Expiration:      cmp.Or(got.Expiration, time.Now().Add(processLifetime)),
		SignerType:      credentials.SignatureV4,
	}, nil
}

// splitCommand splits a command at the spaces that are not in single or double quotes.
func splitCommand(line string) (words []string, err error) {
	var quote rune
	inWord := false
	for _, c := range line {
		if quote == 0 && unicode.IsSpace(c) {
			inWord = false
			continue
		}
		if !inWord {
			words, inWord = append(words, ""), true
		}
		switch {
		case c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		default:
			words[len(words)-1] += string(c)
		}
	}
	if quote != 0 || len(words) == 0 {
		return nil, errors.New("the command is empty, or lacks a closing quote")
	}
	return words, nil
}

// limitedOutput keeps up to maxCredentialBytes of a program's output.
type limitedOutput struct {
	content []byte
	err     error
}

func (o *limitedOutput) Write(p []byte) (int, error) {
	if len(o.content)+len(p) > maxCredentialBytes {
		o.err = fmt.Errorf("its output has more than %d MiB", maxCredentialBytes>>20)
		return 0, o.err
	}
	o.content = append(o.content, p...)
	return len(p), nil
}
