package operator

import (
	"fmt"
	"time"
)

// Issues returns the reasons why users of the account name could not log in if
// token were the account's token. It returns nil if they could.
func (t *Trust) Issues(name, token string, now time.Time) []string {
	c, err := t.DecodeAccount(token)
	if c == nil {
		return []string{err.Error()}
	}
	var list []string
	if c.Subject != name {
		list = append(list, fmt.Sprintf("this is the token of account %s (%s)", c.Subject, c.Name))
	}
	if err != nil {
		list = append(list, fmt.Sprintf("its issuer %s is no trusted operator", c.Issuer))
	}
	if err := checkSize(c); err != nil {
		list = append(list, err.Error())
	}
	return append(list, issues(c, now)...)
}
