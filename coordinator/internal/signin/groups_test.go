package signin

import (
	"fmt"
	"strings"
	"testing"
)

func TestAnAbsentGroupsClaimIsNamed(t *testing.T) {
	roles, err := parseRoles([]string{"cn=sre,dc=example=admin"})
	if err != nil {
		t.Fatal(err)
	}
	p := &provider{Settings: Settings{NameClaim: "email", GroupsClaim: "groups"}, roles: roles}
	for groups, want := range map[any]string{nil: `has no "groups" claim`, "sales": "no group that is listed", "cn=sre,dc=example": "<nil>"} {
		u, err := p.userOf(map[string]any{"email": "ann@example.com", "groups": groups})
		if err == nil {
			_, err = p.identity(u)
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("groups %v: got %v, want %s", groups, err, want)
		}
	}
}
