package resolver

import (
	"errors"
	"io/fs"
	"strings"
	"time"

	"peregrine/account/claimstore"
	"peregrine/delivery"
)

// Subjects for the tokens of accounts, in the system account.
const (
	claimsUpdateOf    = "$SYS.REQ.ACCOUNT.*.CLAIMS.UPDATE"
	claimsUpdateOfOld = "$SYS.ACCOUNT.*.CLAIMS.UPDATE"
	claimsUpdate      = "$SYS.REQ.CLAIMS.UPDATE"
	claimsLookup      = "$SYS.REQ.ACCOUNT.*.CLAIMS.LOOKUP"
	claimsPack        = "$SYS.REQ.CLAIMS.PACK"
	claimsList        = "$SYS.REQ.CLAIMS.LIST"
	claimsDelete      = "$SYS.REQ.CLAIMS.DELETE"
)

// subjectAccount returns the name of the account in a subject that matches claimsUpdateOf,
// claimsUpdateOfOld or claimsLookup.
func subjectAccount(subject string) string {
	tokens := strings.Split(subject, ".")
	return tokens[max(len(tokens)-3, 0)]
}

// folderSource keeps tokens in a folder and asks other servers for missing ones. A
// full resolver keeps all tokens, a cache only those of accounts in use.
type folderSource struct {
	c       *Accounts
	folder  *claimstore.Store
	cache   bool
	timeout time.Duration
	every   time.Duration // between comparisons with other servers; for a full resolver
}

func newFolderSource(c *Accounts, o Options) (*folderSource, error) {
	r := &folderSource{c: c, cache: o.Kind == Cache, timeout: o.Timeout, every: o.Interval}
	so := claimstore.Options{Dir: o.Dir, Limit: o.Limit, Deletion: o.Deletion}
	if r.cache {
		so.Evict, so.TTL, so.Deletion = true, o.TTL, claimstore.Remove
		if so.Limit <= 0 {
			so.Limit = cacheLimit
		}
	}
	if r.timeout <= 0 {
		r.timeout = fetchTimeout
	}
	if r.every <= 0 {
		r.every = time.Minute
	}
	var err error
	r.folder, err = claimstore.Open(so)
	return r, err
}

func (r *folderSource) store(name, token string) error {
	changed, err := r.folder.SaveIfNewer(name, token)
	if changed {
		r.changed(name)
	}
	return err
}

// changed applies a stored token to its account, if that is in use.
func (r *folderSource) changed(name string) {
	if !r.c.Known(name) {
		return
	}
	log := r.c.log
	token, err := r.folder.Load(name)
	if err != nil {
		log.Errorf("DirResolver - Update got error on load: %v", err)
		return
	}
	if _, err := r.c.push(name, token); err != nil {
		if r.cache {
			log.Errorf("DirResolver - Update resulted in error %v", err)
		} else {
			log.Errorf("DirResolver - Update for account %q resulted in error %v", name, err)
		}
	}
}

// fetch looks in the folder first and then asks the other servers.
func (r *folderSource) fetch(name string) (string, error) {
	token, err := r.folder.Load(name)
	if err == nil && token != "" {
		return token, nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.c.log.Errorf("DirResolver - Error reading the token of account %q: %v", name, err)
	}
	c := r.c
	sys := c.sys.Find()
	if sys == nil || !c.hub.Running() {
		return "", err
	}
	if token, err = r.askOthers(sys, name); err != nil {
		return "", err
	}
	// The caller of fetch checks the token.
	if _, err := r.folder.SaveIfNewer(name, token); err != nil {
		return "", err
	}
	return token, nil
}

// askOthers asks the servers with full resolvers. An empty answer means that a server does not know the account; all
// of them have to say so.
func (r *folderSource) askOthers(sys *delivery.Account, name string) (string, error) {
	c := r.c
	got := make(chan string, 1)
	give := func(token string) {
		select {
		case got <- token:
		default:
		}
	}
	subject := strings.Replace(claimsLookup, "*", name, 1)
	silent := c.host.OtherServers()
	cancel, err := c.host.Queues().Answers.Ask(sys, &delivery.OwnedMessage{Subject: subject}, func(m *delivery.OwnedMessage) {
		if silent--; len(m.Payload) > 0 || silent <= 0 {
			give(string(m.Payload))
		}
	}, func() { give("") })
	if err != nil {
		return "", err
	}
	defer cancel()
	late := time.NewTimer(r.timeout)
	defer late.Stop()
	select {
	case token := <-got:
		if token == "" {
			return "", errors.New("account jwt not found")
		}
		return token, nil
	case <-late.C:
		return "", errors.New("fetching jwt timed out")
	case <-c.quit:
		return "", errors.New("fetching jwt failed due to shutdown")
	}
}

func (r *folderSource) start() error {
	c := r.c
	if !c.trust().HasOperator() {
		return errNoOperator
	}
	sys := c.sys.Find()
	if sys == nil {
		return errors.New("no system account")
	}
	updates := c.host.Queues().Updates
	listen := func(q *delivery.HandlerQueue, subject, group string, handle func(*delivery.OwnedMessage)) error {
		_, err := q.Listen(sys, subject, group, handle)
		return err
	}
	answer := func(subject, group string, handle func(*delivery.OwnedMessage)) error {
		// The handler of an update may have to look up an account.
		_, err := c.host.Queues().Lookups.ListenToOthers(sys, subject, group, handle)
		return err
	}
	err := errors.Join(
		listen(updates, claimsUpdateOf, "", r.onUpdateOf),
		listen(updates, claimsUpdateOfOld, "", r.onUpdateOf),
		listen(updates, claimsUpdate, "", r.onUpdate),
		listen(updates, claimsList, "", r.onList),
		listen(updates, claimsDelete, "", r.onDelete),
	)
	if r.cache {
		c.log.Noticef("Managing some jwt in exclusive directory %s", r.folder.Dir())
		c.hub.Go(func() { r.keep(nil, "") })
		return err
	}
	inbox := delivery.NewInbox()
	err = errors.Join(err,
		answer(claimsLookup, "", r.onLookup),
		answer(claimsPack, "responder", r.onPack),
		listen(updates, inbox, "", r.onMerge),
	)
	c.log.Noticef("Managing all jwt in exclusive directory %s", r.folder.Dir())
	c.hub.Go(func() { r.keep(sys, inbox) })
	return err
}

// keep removes expired tokens. For a full resolver it also compares the tokens with
// those of other servers.
func (r *folderSource) keep(sys *delivery.Account, inbox string) {
	c := r.c
	expire := time.NewTicker(r.folder.Interval())
	defer expire.Stop()
	var compare <-chan time.Time
	if sys != nil {
		t := time.NewTicker(r.every)
		defer t.Stop()
		compare = t.C
	}
	for {
		select {
		case <-c.quit:
			return
		case <-expire.C:
			r.folder.Expire()
		case <-compare:
			hash := r.folder.Hash()
			c.log.Debugf("DirResolver - Checking store state: %x", hash)
			_ = c.hub.Publish(sys, &delivery.OwnedMessage{Subject: claimsPack, Reply: inbox, Payload: hash[:]}, nil)
		}
	}
}

func (r *folderSource) reload() {
	changed, err := r.folder.Reload()
	if err != nil {
		r.c.log.Errorf("DirResolver - Error reading %s: %v", r.folder.Dir(), err)
	}
	for _, name := range changed {
		r.changed(name)
	}
}

func (r *folderSource) close() { _ = r.folder.Close() }
