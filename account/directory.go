package account

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"peregrine/internal/base/base62"
)

// Contents is the input of a Directory. The zero value lets every client into the
// global account.
type Contents struct {
	// Accounts does not need the global account and the system account. They may be in
	// it if there is more to say about them.
	Accounts []*Definition
	// System is the name of the system account; empty means "$SYS".
	System   string
	NoSystem bool

	Users []*User
	// NoAuthUser is the user for clients without credentials: a name or an nkey in
	// Users.
	NoAuthUser string

	// User and Password, or Token, are the credentials for all clients if there are no
	// Users.
	User, Password, Token string
	ProxyRequired         bool

	// AuthorizationGiven is set if the configuration has an authorization block.
	AuthorizationGiven bool
	// CertificateMap identifies users of plain connections by their certificates.
	CertificateMap bool
	// MappedTypes are the kinds of connections at which any listener of the server finds Users by their certificates.
	// A user without a password who may use one of them needs the certificate at all listeners. The server sets the field.
	MappedTypes ConnectionTypes
}

// Directory holds the users and accounts of one configuration. It is immutable and safe
// for all goroutines.
type Directory struct {
	Generation uint64 // grows with every new directory

	contents Contents
	accounts map[string]*Definition
	users    map[string]*User
	nkeys    map[string]*User
	// certificates identifies users if CertificateMap is set; else nil.
	certificates *CertificateIndex
	hidden       string // a generated no_auth_user that no configuration contains
	secrets      decoys
}

var generations atomic.Uint64

// NewDirectory makes a directory from c, which must not change afterwards.
//
// The error names the first problem: an account or a user that occurs twice, a user
// whose account is missing, a no_auth_user that does not exist.
func NewDirectory(c Contents) (*Directory, error) {
	d := &Directory{
		Generation: generations.Add(1), contents: c,
		accounts: make(map[string]*Definition), users: make(map[string]*User), nkeys: make(map[string]*User),
	}
	for _, a := range c.Accounts {
		if d.accounts[a.Name] != nil {
			return nil, fmt.Errorf("account %q is there twice", a.Name)
		}
		d.accounts[a.Name] = a
	}
	if d.contents.System == "" && !c.NoSystem {
		d.contents.System = System
	}
	if err := d.completeAccounts(); err != nil {
		return nil, err
	}
	for _, u := range c.Users {
		if err := d.add(u); err != nil {
			return nil, err
		}
	}
	if id := c.NoAuthUser; id != "" && d.users[id] == nil && d.nkeys[id] == nil {
		return nil, fmt.Errorf("no_auth_user: %q not present as user or nkey in authorization block or account configuration", id)
	}
	d.secrets = newDecoys(&d.contents)
	if c.CertificateMap && len(d.users) > 0 {
		d.certificates = NewCertificateIndex(slices.Sorted(maps.Keys(d.users)))
	}
	return d, nil
}

// Variant returns a directory with the same users and accounts for clients that come in by
// another door. change may set who comes in without a user of its own, and whether
// certificates name users.
func (d *Directory) Variant(change func(c *Contents)) (*Directory, error) {
	c := d.contents
	change(&c)
	if d.hidden != "" && c.NoAuthUser == d.hidden {
		c.NoAuthUser = "" // NewDirectory adds the hidden user again
	} else {
		c.AuthorizationGiven = true // a door with logins of its own gets no hidden user
	}
	v, err := NewDirectory(c)
	if err == nil {
		v.secrets.proven = d.secrets.proven
	}
	return v, err
}

// completeAccounts adds the accounts that always exist. If a configuration defines only
// users of the system account, all other clients still get into the global account.
func (d *Directory) completeAccounts() error {
	c := &d.contents
	if d.accounts[Global] == nil {
		d.accounts[Global] = NewDefinition(Global)
	}
	sys := c.System
	if sys == "" {
		return nil
	}
	given := d.accounts[sys] != nil
	switch {
	case given:
	case sys == System:
		d.accounts[sys] = NewDefinition(sys)
	default:
		return fmt.Errorf("error resolving system account: %v", "account missing")
	}
	if given && len(d.accounts) == 2 && c.NoAuthUser == "" && !c.AuthorizationGiven {
		d.hidden = hiddenUser()
		c.NoAuthUser = d.hidden
		return d.add(&User{Name: d.hidden, Password: d.hidden[len("nats-"):]})
	}
	return nil
}

// hiddenUser is a user name that no configuration can contain. It stays the same for
// the life of the process, so its clients keep their user after a reload.
var hiddenUser = sync.OnceValue(func() string { return "nats-" + base62.Random(8, rand.Uint64) })

func (d *Directory) add(u *User) error {
	if u.Account != "" && d.accounts[u.Account] == nil {
		return fmt.Errorf("user %q is in account %q, which does not exist", u.ID(), u.Account)
	}
	switch {
	case u.Nkey != "" && d.nkeys[u.Nkey] != nil, u.Nkey == "" && d.users[u.Name] != nil:
		return fmt.Errorf("user %q is there twice", u.ID())
	case u.Nkey != "":
		d.nkeys[u.Nkey] = u
	default:
		d.users[u.Name] = u
	}
	return nil
}

// ID returns the user's name or public key: the value that a client sends.
func (u *User) ID() string {
	if u.Nkey != "" {
		return u.Nkey
	}
	return u.Name
}

// AccountName returns the name of the user's account.
func (u *User) AccountName() string {
	if u.Account == "" {
		return Global
	}
	return u.Account
}

// Accounts returns the accounts by name. The caller must not change the map.
func (d *Directory) Accounts() map[string]*Definition { return d.accounts }

// Definitions returns the accounts in the order given, then the accounts that
// completeAccounts added.
func (d *Directory) Definitions() []*Definition {
	all := slices.Clone(d.contents.Accounts)
	for _, name := range []string{Global, d.contents.System} {
		if a := d.accounts[name]; a != nil && !slices.Contains(all, a) {
			all = append(all, a)
		}
	}
	return all
}

// System returns the name of the system account, or "" if there is none.
func (d *Directory) System() string { return d.contents.System }

// User returns the user with that name or public key, or nil.
func (d *Directory) User(id string) *User {
	if u := d.users[id]; u != nil {
		return u
	}
	return d.nkeys[id]
}

// Users calls f for every user until f returns false.
func (d *Directory) Users(f func(u *User) bool) {
	for _, users := range []map[string]*User{d.users, d.nkeys} {
		for _, u := range users {
			if !f(u) {
				return
			}
		}
	}
}

// SameLogins reports whether d and o accept the same clients with the same credentials.
// It ignores permissions and limits.
func (d *Directory) SameLogins(o *Directory) bool {
	a, b := &d.contents, &o.contents
	if a.User != b.User || a.Password != b.Password || a.Token != b.Token || a.NoAuthUser != b.NoAuthUser ||
		a.ProxyRequired != b.ProxyRequired || a.CertificateMap != b.CertificateMap || a.MappedTypes != b.MappedTypes ||
		len(d.users) != len(o.users) || len(d.nkeys) != len(o.nkeys) {
		return false
	}
	same := true
	d.Users(func(u *User) bool {
		v := o.User(u.ID())
		same = v != nil && u.Nkey == v.Nkey && u.Password == v.Password && u.AccountName() == v.AccountName() &&
			u.ConnectionTypes == v.ConnectionTypes && u.ProxyRequired == v.ProxyRequired
		return same
	})
	return same
}

// Contents returns the input of the directory, including secrets.
func (d *Directory) Contents() Contents { return d.contents }

// Required reports whether clients need credentials.
func (d *Directory) Required() bool {
	c := &d.contents
	return len(d.users) > 0 || len(d.nkeys) > 0 || c.User != "" || c.Token != ""
}

// Announced is Required for the first INFO line. Clients may ignore it if a
// no_auth_user serves clients without credentials.
func (d *Directory) Announced() bool {
	c := &d.contents
	return d.Required() && (c.NoAuthUser == "" || c.NoAuthUser == d.hidden)
}

// NonceNeeded reports whether a client may have to sign a nonce.
func (d *Directory) NonceNeeded() bool { return len(d.nkeys) > 0 }

// PlainPasswords reports whether any password is configured as plain text.
func (d *Directory) PlainPasswords() bool {
	if p := d.contents.Password; p != "" && !IsBcrypt(p) {
		return true
	}
	for _, u := range d.users {
		if u.Name == d.hidden || IsBcrypt(u.Password) || u.Password == "" && d.byCertificate(u) {
			continue
		}
		return true
	}
	return false
}

// byCertificate reports whether a certificate can identify u.
func (d *Directory) byCertificate(u *User) bool {
	types := d.contents.MappedTypes
	if d.contents.CertificateMap && types == 0 {
		types = Standard
	}
	return types != 0 && u.ConnectionTypes.Allows(types)
}
