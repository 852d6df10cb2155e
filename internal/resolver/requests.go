package resolver

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"peregrine/account/claimstore"
	"peregrine/account/operator"
	"peregrine/delivery"
	"peregrine/system"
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
	claims, err := operator.DecodeAccount(token)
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
	claims, err := operator.DecodeAccount(token)
	if err != nil {
		r.c.answer(m, unknown, failed, err)
		return
	}
	r.update(m, claims, token)
}

// update stores a token. It takes effect at once if the account is in use.
func (r *folderSource) update(m *delivery.OwnedMessage, claims *jwt.AccountClaims, token string) {
	c, name := r.c, claims.Subject
	updated, failed, invalid, _ := r.words()
	if err := r.c.trust().CheckIssuer(claims); err != nil {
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
	changed, err := r.folder.Save(name, token)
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

// onPack sends all tokens to another server, if that has different ones. An empty
// message ends the list.
func (r *folderSource) onPack(m *delivery.OwnedMessage) {
	if m.Reply == "" {
		return
	}
	c, hash := r.c, r.folder.Hash()
	if bytes.Equal(m.Payload, hash[:]) {
		r.tell(m, nil)
		c.log.Debugf("DirResolver - Pack request matches hash %x", hash)
		return
	}
	r.folder.Each(func(key, token string) bool {
		r.tell(m, []byte(key+"|"+token))
		return true
	})
	c.log.Debugf("DirResolver - Pack request hash %x - finished responding with hash %x", theirHash(m.Payload), hash)
	r.tell(m, nil)
}

// theirHash returns the part of a received hash that is logged.
func theirHash(b []byte) []byte { return b[:min(len(b), 32)] }

// onMerge receives the tokens of another server.
func (r *folderSource) onMerge(m *delivery.OwnedMessage) {
	log := r.c.log
	if len(m.Payload) == 0 {
		log.Debugf("DirResolver - Merging finished and resulting in: %x", r.folder.Hash())
		return
	}
	before := r.folder.Hash()
	changed, err := r.folder.Merge(string(m.Payload))
	for _, name := range changed {
		r.changed(name)
	}
	if err != nil {
		log.Errorf("DirResolver - Merging resulted in error: %v", err)
		return
	}
	log.Debugf("DirResolver - Merging succeeded and changed %x to %x", before, r.folder.Hash())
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

// onDelete deletes accounts if an operator has signed the request.
func (r *folderSource) onDelete(m *delivery.OwnedMessage) {
	c := r.c
	by, names, err := r.deletion(string(m.Payload))
	if err != nil {
		c.answer(m, "", fmt.Sprintf("delete accounts request by %s failed", by), err)
		return
	}
	done := 0
	var failed []string
	for _, name := range names {
		was, err := r.folder.Delete(name)
		if was {
			r.c.remove(name)
		}
		if err != nil {
			failed = append(failed, err.Error())
			continue
		}
		done++
	}
	if len(failed) > 0 {
		c.answer(m, "", fmt.Sprintf("deleted %d accounts, failed for %d", done, len(failed)), errors.New(strings.Join(failed, "\n")))
		return
	}
	c.answer(m, "", fmt.Sprintf("deleted %d accounts", done), nil)
}

// deletion parses a request to delete accounts. It returns the operator and the
// accounts.
func (r *folderSource) deletion(token string) (by string, names []string, err error) {
	claims, err := operator.DecodeGeneric(token)
	if err != nil {
		return "", nil, err
	}
	by = claims.Subject
	switch {
	case r.folder.Deletes() == claimstore.NoDeletion:
		return by, nil, errors.New("delete must be enabled in server config")
	case claims.Subject != claims.Issuer:
		return by, nil, errors.New("not self signed")
	case !r.c.trust().MayDelete(claims.Issuer):
		return by, nil, errors.New("not trusted")
	}
	list, ok := claims.Data["accounts"].([]any)
	if !ok {
		return by, nil, errors.New("malformed request")
	}
	for _, one := range list {
		name, ok := one.(string)
		switch {
		case !ok || !nkeys.IsValidPublicAccountKey(name):
			return by, nil, errors.New("malformed request")
		case name == r.c.host.SystemAccount():
			return by, nil, errors.New("not allowed to delete system account")
		}
		names = append(names, name)
	}
	return by, names, nil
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
	claims, err := operator.DecodeAccount(token)
	switch {
	case err != nil:
		c.answer(m, name, failed, err)
		return
	case claims.Subject != name:
		c.answer(m, name, failed, errSubject)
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
