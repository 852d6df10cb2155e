package resolver

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/nats-io/jwt/v2"

	"peregrine/account/operator"
	"peregrine/internal/delivery"
	"peregrine/internal/system"
)

// claimsStatus and claimsProblem are the data and the error in answers about tokens.
type claimsStatus struct {
	Account string `json:"account,omitempty"`
	Code    int    `json:"code,omitempty"`
	Message string `json:"message,omitempty"`
}

type claimsProblem struct {
	Account     string `json:"account,omitempty"`
	Code        int    `json:"code"`
	Description string `json:"description,omitempty"`
}

// answer answers a request about an account's token and logs the outcome. name
// may be empty.
func (c *Accounts) answer(m *delivery.OwnedMessage, name, message string, err error) {
	about := message
	if name != "" {
		about += " - " + name
	}
	if err == nil {
		c.log.Debugf("%s", about)
		c.sys.Answer(m, &claimsStatus{Account: name, Code: 200, Message: message}, nil)
		return
	}
	c.log.Errorf("%s - %s", about, err)
	c.sys.Answer(m, nil, &claimsProblem{Account: name, Code: 500, Description: fmt.Sprintf("%s - %v", message, err)})
}

// words returns parts of the answers, which differ between full resolvers and caches.
func (r *folderSource) words() (updated, failed, invalid, na string) {
	if r.cache {
		return "jwt updated cache", "jwt update cache resulted in error", "jwt update cache validation failed", "n/a"
	}
	return "jwt updated", "jwt update resulted in error", "jwt validation failed", "n/a"
}

var errSubject = errors.New("subject does not match jwt content")

// onUpdateOf receives a token for the account that the subject names.
func (r *folderSource) onUpdateOf(m *delivery.OwnedMessage) {
	c := r.c
	_, failed, invalid, unknown := r.words()
	name := subjectAccount(m.Subject)
	token := string(m.Payload)
	claims, err := c.trust().DecodeAccount(token)
	switch {
	case err != nil && r.cache:
		c.answer(m, name, failed, err)
	case err != nil:
		c.answer(m, unknown, failed, err)
	case !r.cache && operator.CheckPush(claims) != nil:
		c.answer(m, claims.Subject, invalid, operator.CheckPush(claims))
	case claims.Subject != name:
		c.answer(m, name, failed, errSubject)
	default:
		r.update(m, claims, token)
	}
}

// onUpdate receives a token for the account that the token names.
func (r *folderSource) onUpdate(m *delivery.OwnedMessage) {
	_, failed, _, unknown := r.words()
	token := string(m.Payload)
	switch claims, err := r.c.trust().DecodeAccount(token); {
	case errors.Is(err, operator.ErrUntrusted):
		r.c.answer(m, claims.Subject, failed, err)
	case err != nil:
		r.c.answer(m, unknown, failed, err)
	default:
		r.update(m, claims, token)
	}
}

// update stores a token. It takes effect at once if the account is in use.
func (r *folderSource) update(m *delivery.OwnedMessage, claims *jwt.AccountClaims, token string) {
	c, name := r.c, claims.Subject
	updated, failed, invalid, _ := r.words()
	if err := r.c.trust().CheckIssuer(claims, time.Now()); err != nil {
		c.answer(m, name, failed, err)
		return
	}
	if r.cache && !r.c.Known(name) {
		c.answer(m, name, "jwt update cache skipped", nil)
		return
	}
	if err := operator.CheckPush(claims); err != nil {
		c.answer(m, name, invalid, err)
		return
	}
	if err := c.checkOrder(claims); err != nil { // a cache may have dropped the token that is in use
		c.answer(m, name, failed, err)
		return
	}
	changed, err := r.folder.Update(name, token)
	if err != nil {
		c.answer(m, name, failed, err)
		return
	}
	if changed {
		r.changed(name)
		c.host.AwaitSessions() // a client that has lost a right must not have it after the answer
	}
	c.answer(m, name, updated, nil)
}

// onLookup answers another server with a token, or says that there is none.
func (r *folderSource) onLookup(m *delivery.OwnedMessage) {
	if m.Reply == "" {
		return
	}
	c, name := r.c, subjectAccount(m.Subject)
	token, err := r.folder.Load(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		c.log.Debugf("DirResolver - Could not find account %q", name)
	case err != nil:
		c.log.Errorf("DirResolver - Error looking up account %q: %v", name, err)
		return
	}
	r.tell(m, []byte(token))
}

func (r *folderSource) tell(m *delivery.OwnedMessage, body []byte) {
	if err := r.c.hub.Publish(m.Account, &delivery.OwnedMessage{Subject: m.Reply, Payload: body}, nil); err != nil {
		r.c.log.Errorf("DirResolver - Error answering: %v", err)
	}
}

// onList answers with the names of all accounts in the folder.
func (r *folderSource) onList(m *delivery.OwnedMessage) {
	if m.Reply == "" {
		return
	}
	names := make([]string, 0, 64)
	r.folder.Each(func(key, _ string) bool {
		names = append(names, key)
		return true
	})
	slices.Sort(names)
	r.c.log.Debugf("list request responded with %d account ids", len(names))
	r.c.sys.TellAsker(m.Account, m.Reply, func(i *system.ServerInfo) any {
		return &struct {
			Data   []string           `json:"data"`
			Server *system.ServerInfo `json:"server"`
		}{names, i}
	})
}

// listenForUpdates receives tokens for accounts in use if no folder stores them.
func (c *Accounts) listenForUpdates() error {
	sys := c.sys.Find()
	if sys == nil {
		return nil
	}
	for _, subject := range []string{claimsUpdateOf, claimsUpdateOfOld} {
		if _, err := c.host.Queues().Updates.Listen(sys, subject, "", c.onUpdateOf); err != nil {
			return err
		}
	}
	return nil
}

func (c *Accounts) onUpdateOf(m *delivery.OwnedMessage) {
	name, token := subjectAccount(m.Subject), string(m.Payload)
	if token == "" {
		c.answer(m, name, "jwt update error", errors.New("request body is empty"))
		return
	}
	const failed = "jwt update resulted in error"
	claims, err := c.trust().DecodeAccount(token)
	switch {
	case err != nil:
		c.answer(m, name, failed, err)
		return
	case claims.Subject != name:
		c.answer(m, name, failed, errSubject)
		return
	}
	if c.isRemoved(name) {
		c.answer(m, name, "jwt update skipped", nil)
		return
	}
	known, err := c.push(name, token)
	switch {
	case err != nil:
		c.answer(m, name, failed, err)
	case !known:
		c.answer(m, name, "jwt update skipped", nil)
	default:
		c.answer(m, name, "jwt updated", nil)
	}
}
