package server

import (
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

// onUserInfo answers a client's request for its own user.
func (s *Server) onUserInfo(m *delivery.OwnedMessage) {
	if m.From != nil {
		s.sys.Answer(m, s.userInfo(m.From, m.Who), nil)
	}
}

func (s *Server) userInfo(acc *liveAccount, who *account.Identity) *userInfo {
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
