package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"strings"
	"time"
)

// signIn opens a session of the console that may edit.
func (t *trial) signIn() error {
	jar, err := cookiejar.New(nil)
	if err != nil {
		return err
	}
	t.browser = &http.Client{Jar: jar}
	if t.secure {
		t.browser.Transport = &http.Transport{TLSClientConfig: t.member.TLS.Client.Clone()}
		_, err = t.call(http.MethodPost, "session", `{"user":"root","password":"`+password+`"}`)
	} else {
		_, err = t.call(http.MethodGet, "session", "")
	}
	if err == nil {
		_, err = t.call(http.MethodPost, "editing", `{"on":true}`)
	}
	return err
}

// request makes the request of a row.
func (t *trial) request(r row) (c cost, err error) {
	began := time.Now()
	answer, err := t.call(http.MethodPost, r.page, t.expand(r.body, unquoted))
	if c.time = time.Since(began); err == nil {
		err = t.check(r, answer)
	}
	if err != nil {
		return c, fmt.Errorf("%w\n%.1000s", err, answer)
	}
	return c, nil
}

func (t *trial) call(method, path, body string) (string, error) {
	url := t.member.ClientURL() + "/console/" + path
	request, err := http.NewRequestWithContext(t.ctx, method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := t.browser.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = errors.Join(err, fmt.Errorf("%s: %s", path, response.Status))
	}
	return string(answer), err
}
