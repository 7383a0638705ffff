package console

import (
	"errors"
	"io"
	"net/http"
	"path"
	"strings"

	"go.yaml.in/yaml/v3"
)

// checkYAML answers with the syntax error of an edited value, if the value is meant to be YAML: its key ends in .yaml
// or .yml, or it was a YAML mapping or list of several lines before the edit.
func (c *Console) checkYAML(_ http.ResponseWriter, r *http.Request, _ *session) (any, error) {
	var asked struct {
		Key           []byte
		Before, After string
	}
	if err := c.decodeBody(r, &asked); err != nil {
		return nil, err
	}
	c.decoding.Lock()
	structured, err := parseYAML(asked.Before)
	wasYAML := structured && err == nil && strings.Contains(strings.TrimSpace(asked.Before), "\n")
	_, err = parseYAML(asked.After)
	c.decoding.Unlock()
	answer := map[string]string{}
	if extension := path.Ext(string(asked.Key)); err != nil && (wasYAML || extension == ".yaml" || extension == ".yml") {
		answer["error"] = strings.TrimPrefix(err.Error(), "yaml: ")
	}
	return answer, nil
}

// parseYAML parses all documents of a text. structured reports whether one is a mapping or a list: most text is a valid scalar.
func parseYAML(text string) (structured bool, err error) {
	if len(text) > 2*maxShownBytes { // an editor has no such value, and parsing takes many times its size
		return false, nil
	}
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var document any
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return structured, nil
		} else if err != nil {
			return false, err
		}
		switch document.(type) {
		case map[string]any, map[any]any, []any:
			structured = true
		}
	}
}
