package browse

import "testing"

func TestPermittedSentences(t *testing.T) {
	for want, p := range map[string]permissionResult{
		"no":                                                {},
		"no, only a part of these keys":                     {Partly: true},
		"yes, by the role a":                                {Allowed: true, Roles: []string{"a"}},
		"yes, by each of these roles: a, b":                 {Allowed: true, Roles: []string{"a", "b"}},
		"yes, by these roles together: a, b":                {Allowed: true, Roles: []string{"a", "b"}, Together: true},
		"yes: authentication is disabled, so everybody may": {Allowed: true, Open: true},
	} {
		if got := p.sentence(); got != want {
			t.Errorf("%+v: %s", p, got)
		}
	}
}
