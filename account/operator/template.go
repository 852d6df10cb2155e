package operator

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/nats-io/jwt/v2"

	"peregrine/sublist"
)

// expansionsMax bounds the subjects that result from one list of templates with
// tags.
const expansionsMax = 4096

var (
	errExpansions  = fmt.Errorf("template expansion exceeds limit: %d", expansionsMax)
	errBadSubject  = errors.New("generated invalid subject")
	placeholder    = regexp.MustCompile(`{{2}([^}]+)}{2}`)
	errNoSuchValue = errors.New("template operation is not defined")
)

// filler replaces the functions in templates by values of a user and its
// account.
type filler struct {
	user    *jwt.UserClaims
	account *Account
}

// fill returns the permissions of a scope's template. An allowed subject that
// is invalid after the replacement is left out. An invalid denied subject, or
// an unknown function, is an error. If the template allows subjects and none of
// them remains, everything is denied.
func (f filler) fill(t jwt.UserPermissionLimits) (jwt.UserPermissionLimits, error) {
	for _, p := range []*jwt.Permission{&t.Sub, &t.Pub} {
		asked := len(p.Allow) > 0
		allow, err := f.list(p.Allow, false)
		if err != nil {
			return jwt.UserPermissionLimits{}, err
		}
		deny, err := f.list(p.Deny, true)
		if err != nil {
			return jwt.UserPermissionLimits{}, err
		}
		if asked && len(allow) == 0 && !slices.Contains(deny, ">") {
			deny = append(slices.Clip(deny), ">")
		}
		p.Allow, p.Deny = allow, deny
	}
	return t, nil
}

// list fills the templates in one list. A list without templates stays as it
// is. Otherwise each entry must be a valid subject after the replacement;
// strict makes an invalid one an error, else it is left out.
func (f filler) list(entries []string, strict bool) ([]string, error) {
	if !slices.ContainsFunc(entries, placeholder.MatchString) {
		return entries, nil
	}
	out := make([]string, 0, len(entries))
	for _, entry := range entries {
		filled, err := f.entry(entry, strict, expansionsMax-len(out))
		if err != nil {
			return nil, err
		}
		for _, subject := range filled {
			switch {
			case sublist.IsValidSubject(subject):
				out = append(out, subject)
			case strict:
				return nil, errBadSubject
			}
		}
	}
	return out, nil
}

// entry fills one template with every combination of the values of its
// placeholders. A placeholder that occurs twice has the same value in both
// spans. Only tags can have several values; then there may be at most max
// results.
func (f filler) entry(entry string, strict bool, max int) ([]string, error) {
	spans := placeholder.FindAllStringIndex(entry, -1)
	var texts []string // the different placeholders
	var values [][]string
	which := make([]int, len(spans)) // index into texts
	total, tagged, missing := 1, false, false
	for i, at := range spans {
		text := entry[at[0]:at[1]]
		if which[i] = slices.Index(texts, text); which[i] >= 0 {
			continue
		}
		v, tag, err := f.values(strings.TrimSpace(text[2 : len(text)-2]))
		if err != nil {
			return nil, err
		}
		v = slices.DeleteFunc(v, hasWildcard)
		tagged, missing = tagged || tag, missing || len(v) == 0
		if tagged && !missing && total > max/len(v) {
			return nil, errExpansions
		}
		total *= len(v)
		which[i] = len(texts)
		texts, values = append(texts, text), append(values, v)
	}
	switch {
	case missing && strict:
		return nil, errBadSubject
	case missing:
		return nil, nil
	case tagged && total > max:
		return nil, errExpansions
	}
	out := make([]string, 0, total)
	for n := range total {
		out = append(out, assemble(entry, spans, which, values, n))
	}
	return out, nil
}

// assemble puts combination n of the values into the places of entry.
func assemble(entry string, spans [][]int, which []int, values [][]string, n int) string {
	choice := make([]string, len(values))
	for i := len(values) - 1; i >= 0; i-- {
		choice[i] = values[i][n%len(values[i])]
		n /= len(values[i])
	}
	var b strings.Builder
	end := 0
	for i, at := range spans {
		b.WriteString(entry[end:at[0]])
		b.WriteString(choice[which[i]])
		end = at[1]
	}
	b.WriteString(entry[end:])
	return b.String()
}

// values returns the values of a function in a template.
func (f filler) values(call string) (values []string, tag bool, err error) {
	switch {
	case strings.EqualFold(call, "name()"):
		return []string{f.user.Name}, false, nil
	case strings.EqualFold(call, "subject()"):
		return []string{f.user.Subject}, false, nil
	case strings.EqualFold(call, "account-name()"):
		return []string{f.account.Claims.Name}, false, nil
	case strings.EqualFold(call, "account-subject()"):
		return []string{f.user.IssuerAccount}, false, nil
	}
	if name, ok := argument(call, "account-tag("); ok {
		return tagged(f.account.Claims.Tags, name), true, nil
	}
	if name, ok := argument(call, "tag("); ok {
		return tagged(f.user.Tags, name), true, nil
	}
	return nil, false, errNoSuchValue
}

// hasWildcard reports whether a value would extend a template to the subjects of
// others. A user with the name "*" must not match every user.
func hasWildcard(value string) bool { return sublist.HasWildcard(value) }

// argument returns the text between open and the closing parenthesis. A function
// in capitals is recognised, but keeps open in its argument, and no tag has such
// a name. nats-server does the same, so such a template allows no more here than
// there.
func argument(call, open string) (string, bool) {
	if len(call) < len(open) || !strings.EqualFold(call[:len(open)], open) || !strings.HasSuffix(call, ")") {
		return "", false
	}
	return strings.TrimSuffix(strings.TrimPrefix(call, open), ")"), true
}

// tagged returns the values of the tags "name:value".
func tagged(tags []string, name string) (values []string) {
	prefix := strings.ToLower(name) + ":"
	for _, tag := range tags {
		if v, ok := strings.CutPrefix(tag, prefix); ok {
			values = append(values, v)
		}
	}
	return values
}
