package resolver

import (
	"errors"
	"io/fs"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/jwt/v2"

	"peregrine/account/claimstore"
	"peregrine/internal/delivery"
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

	inbox    string      // for the answers to comparisons
	reopened bool        // the folder had tokens at the start
	compared atomic.Bool // another server has answered a comparison since the start
	// missed has the tombstones of accounts that another server has just sent. Owned by the queue of updates.
	missed map[string]struct{}
}

func newFolderSource(c *Accounts, o Options) (*folderSource, error) {
	r := &folderSource{c: c, cache: o.Kind == Cache, timeout: o.Timeout, every: o.Interval, missed: make(map[string]struct{})}
	so := claimstore.Options{Dir: o.Dir, Limit: o.Limit, Deletion: o.Deletion}
	so.Verify = func(token string) (*jwt.ClaimsData, error) {
		claims, err := c.trust().DecodeAccount(token)
		if err != nil {
			return nil, err
		}
		return &claims.ClaimsData, nil
	}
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
	r.inbox = delivery.NewInbox()
	r.folder, err = claimstore.Open(so)
	r.reopened = err == nil && len(r.folder.Keys()) > 0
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
	switch taken, err := r.folder.SaveIfNewer(name, token); {
	case err != nil:
		return "", err
	case taken:
		return token, nil
	case !r.folder.Has(name): // the other server has missed a deletion or a newer token
		return "", errNotFound
	}
	return r.folder.Load(name)
}

var errNotFound = errors.New("account jwt not found")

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
			return "", errNotFound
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
		listen(updates, r.inbox, "", r.onMerge),
	)
	if r.cache {
		c.log.Noticef("Managing some jwt in exclusive directory %s", r.folder.Dir())
		c.hub.Go(func() { r.keep(sys) })
		return err
	}
	err = errors.Join(err,
		answer(claimsLookup, "", r.onLookup),
		answer(claimsPack, "responder", r.onPack),
	)
	// The member of a queue group is always found in the own cluster. With a group for each cluster, all clusters answer.
	if cluster := c.host.GatewayCluster(); cluster != "" {
		err = errors.Join(err, answer(claimsPack, "responder."+cluster, r.onPack))
	}
	c.log.Noticef("Managing all jwt in exclusive directory %s", r.folder.Dir())
	c.hub.Go(func() { r.keep(sys) })
	return err
}

// firstComparison is the time from the start to the first comparison. It doubles until another server answers.
const firstComparison = time.Second

// keep removes expired tokens, and compares the tokens with those of other servers. The first comparison comes early,
// because the server may have missed deletions and revocations while it was down. A cache makes only that one.
func (r *folderSource) keep(sys *delivery.Account) {
	expire := time.NewTicker(r.folder.Interval())
	defer expire.Stop()
	early := min(firstComparison, r.every)
	compare := time.NewTimer(early)
	defer compare.Stop()
	for {
		select {
		case <-r.c.quit:
			return
		case <-expire.C:
			r.folder.Expire()
		case <-compare.C:
			if r.cache && r.compared.Load() {
				continue
			}
			if r.c.host.OtherServers() > 0 || early == r.every {
				r.compare(sys)
			}
			if early = min(2*early, r.every); r.compared.Load() {
				early = r.every
			}
			compare.Reset(early)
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
