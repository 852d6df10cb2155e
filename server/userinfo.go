package server

import (
	"cmp"
	"encoding/json"
	"time"

	"peregrine/account"
	"peregrine/internal/delivery"
)

// userInfo is the answer to a client that asks about its own user.
type userInfo struct {
	User        string            `json:"user"`
	Account     string            `json:"account"`
	AccountName string            `json:"account_name,omitempty"`
	UserName    string            `json:"user_name,omitempty"`
	Permissions *shownPermissions `json:"permissions,omitempty"`
	Expires     time.Duration     `json:"expires,omitempty"`
}

// shownPermissions is the JSON form of permissions in that answer.
type shownPermissions struct {
	Publish   shownSubjects   `json:"publish"`
	Subscribe shownSubjects   `json:"subscribe"`
	Responses *shownResponses `json:"responses,omitempty"`
}

type shownSubjects struct {
	Allow []string `json:"allow,omitempty"`
	Deny  []string `json:"deny,omitempty"`
}

type shownResponses struct {
	Max int           `json:"max"`
	TTL time.Duration `json:"ttl"`
}

// onUserInfo answers a client's request for its own user. An unrestricted user of the system account may also look others up.
func (s *systemAPI) onUserInfo(m *delivery.OwnedMessage) {
	if m.From == nil {
		return
	}
	var request struct {
		LookUp *string `json:"look_up"`
	}
	operator := m.From.Name == s.host.options().Directory.System() && m.Who != nil && !m.Who.Restricted()
	if operator && json.Unmarshal(m.Payload, &request) == nil && request.LookUp != nil {
		s.sys.Answer(m, s.lookUpUser(*request.LookUp), nil)
		return
	}
	s.sys.Answer(m, s.userInfo(m.From, m.Who), nil)
}

// userLookup tells a migration whether the clients of a user could log in here.
type userLookup struct {
	Login       string            `json:"login"` // "known", "unknown", or "undecided" if that depends on a token or on a service
	Permissions *shownPermissions `json:"permissions,omitempty"`
}

// lookUpUser takes the name under which /connz shows a client.
func (s *systemAPI) lookUpUser(name string) userLookup {
	o := s.host.options()
	d := o.Directory
	contents := d.Contents()
	u := d.User(cmp.Or(name, contents.NoAuthUser))
	switch {
	case o.Operator != nil || o.Callout != nil || o.Authenticator != nil || (u == nil && len(o.OIDC) > 0):
		return userLookup{Login: "undecided"}
	case u != nil:
		return userLookup{Login: "known", Permissions: shown(u.Permissions)}
	case !d.Required() || (name != "" && name == contents.User):
		return userLookup{Login: "known"}
	case contents.Token != "" || (contents.NoAuthUser != "" && d.Announced()): // such clients have no name, or a generated one
		return userLookup{Login: "undecided"}
	}
	return userLookup{Login: "unknown"}
}

func (s *systemAPI) userInfo(acc *liveAccount, who *account.Identity) *userInfo {
	out := &userInfo{Account: acc.Name, AccountName: s.tokens.Tag(acc.Name)}
	if who == nil {
		return out
	}
	out.User, out.UserName, out.Permissions = who.User, who.NameTag, shown(who.Permissions)
	if !who.Expires.IsZero() {
		out.Expires = time.Until(who.Expires).Truncate(time.Second)
	}
	return out
}

func shown(p *account.Permissions) *shownPermissions {
	if p == nil {
		return nil
	}
	out := new(shownPermissions)
	if s := p.Publish; s != nil {
		out.Publish = shownSubjects{s.Allow, s.Deny}
	}
	if s := p.Subscribe; s != nil {
		out.Subscribe = shownSubjects{s.Allow, s.Deny}
	}
	if r := p.Responses; r != nil {
		out.Responses = &shownResponses{r.MaxMsgs, r.Expires}
	}
	return out
}
