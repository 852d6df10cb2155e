package account

import "fmt"

// Decision is the answer of a directory about a client, before any slow computation.
type Decision struct {
	Identity *Identity // the client's identity, if Proof succeeds
	Err      error     // the reason for a refusal, a *Denial
	// User is the configured user whom the client has named, or whom its certificate or no_auth_user has
	// selected. It is also set for a refusal. nil: there is none.
	User *User
	// Proof does what may take long: it compares a hash or verifies a signature. It may
	// run on any goroutine. nil: the decision is final. If Err is set, Proof only makes
	// the refusal take as long as a comparison would.
	Proof func() error
	// Hashes is set if Proof computes password hashes. They take a tenth of a second or
	// more; a signature takes a ten-thousandth.
	Hashes bool
	// Notes are lines for the debug log; Warning is a line for the log.
	Notes   []string
	Warning string
}

// Anybody is the identity of all clients that give no credentials to a server that needs none. It does not change.
var Anybody = NewIdentity("")

// Decide identifies c. It neither waits nor computes for long.
func (d *Directory) Decide(c *Client) Decision {
	if !d.Required() {
		if c.Credentials.Empty() {
			return Decision{Identity: Anybody}
		}
		id := NewIdentity("")
		id.User, id.Label = c.Shown()
		return Decision{Identity: id}
	}
	k := &d.contents
	cred := c.Credentials
	noUser := k.NoAuthUser != "" && cred.User == "" && cred.Pass == "" && cred.Token == ""
	if len(d.nkeys) > 0 {
		if noUser && cred.Nkey == "" && d.nkeys[k.NoAuthUser] != nil {
			cred.Nkey = k.NoAuthUser
		}
		if cred.Nkey != "" {
			return d.decideNkey(c, cred.Nkey, &cred)
		}
	}
	if d.certificates != nil {
		return d.decideCertificate(c, &cred)
	}
	if len(d.users) > 0 {
		if noUser && d.users[k.NoAuthUser] != nil {
			u := d.users[k.NoAuthUser]
			// As in the reference, a configured hash is not accepted as a password; it
			// only serves clients that send the password itself.
			cred.User, cred.Pass = u.Name, u.Password
			return d.decideUser(c, u, &cred)
		}
		if cred.User != "" {
			return d.decideUser(c, d.users[cred.User], &cred)
		}
	}
	return d.decideSingle(c, &cred)
}

// decideNkey decides about a client that sent a public key, or that gets the
// no_auth_user's key because it sent nothing.
func (d *Directory) decideNkey(c *Client, key string, cred *Credentials) (r Decision) {
	u := d.nkeys[key]
	defer func() { r.User = u }()
	switch {
	case u == nil:
		return deny("")
	case !u.ConnectionTypes.Allows(c.Type):
		return deny("")
	case u.ProxyRequired && c.ProxyKey == "":
		return Decision{Err: &Denial{Kind: ProxyRequired}}
	}
	id := d.identity(u)
	id.User, id.Label = key, "nkey:"+key
	if key == d.contents.NoAuthUser {
		return Decision{Identity: id}
	}
	id.Algorithms = AlgorithmOf(key)
	return Decision{Identity: id, Proof: func() error { return c.VerifyNonce(key) }}
}

// decideUser decides about a client that sent a user name; u is nil if there is no such
// user.
func (d *Directory) decideUser(c *Client, u *User, cred *Credentials) (r Decision) {
	defer func() { r.User = u }()
	switch {
	case u == nil, !u.ConnectionTypes.Allows(c.Type):
		return d.refuse(deny(""), cred.Pass)
	case u.ProxyRequired && c.ProxyKey == "":
		return d.refuse(Decision{Err: &Denial{Kind: ProxyRequired}}, cred.Pass)
	case u.Password == "" && d.certificates == nil && u.Name != d.contents.NoAuthUser && d.byCertificate(u):
		// The name stands in the certificate, so it is no secret.
		return d.refuse(deny(fmt.Sprintf("User %q requires a client certificate", u.Name)), cred.Pass)
	}
	id := d.identity(u)
	id.User, id.Label = u.Name, "user:"+u.Name
	return d.compare(id, u.Password, cred.Pass)
}

// decideCertificate decides about a client that its certificate identifies.
func (d *Directory) decideCertificate(c *Client, cred *Credentials) Decision {
	r := deny("")
	switch {
	case c.TLS == nil:
		r.Notes = []string{"User required in cert, no TLS connection state"}
		return r
	case len(c.TLS.PeerCertificates) == 0:
		r.Notes = []string{"User required in cert, no peer certificates found"}
		return r
	}
	name, note, ok := d.certificates.Find(c.TLS.PeerCertificates[0], func(name string) bool {
		u := d.users[name]
		return u != nil && u.ConnectionTypes.Allows(c.Type)
	})
	if ok {
		r = d.decideUser(c, d.users[name], cred)
		if cred.User != "" {
			r.Warning = fmt.Sprintf("User %q found in connect proto, but user required from cert", cred.User)
		}
	}
	if len(c.TLS.PeerCertificates) > 1 {
		r.Notes = append(r.Notes, "Multiple peer certificates found, selecting first")
	}
	r.Notes = append(r.Notes, note)
	return r
}

// decideSingle decides about a client if one secret serves all clients.
func (d *Directory) decideSingle(c *Client, cred *Credentials) Decision {
	k := &d.contents
	if k.ProxyRequired && c.ProxyKey == "" {
		return Decision{Err: &Denial{Kind: ProxyRequired}}
	}
	id := NewIdentity("")
	id.User, id.Label = cred.Shown()
	switch {
	case k.Token != "":
		return d.compare(id, k.Token, cred.Token)
	case k.User != "" && cred.User != "":
		if !samePlain(k.User, cred.User) {
			return d.refuse(deny(""), cred.Pass)
		}
		return d.compare(id, k.Password, cred.Pass)
	}
	return deny("") // no user name is involved, so the time reveals none
}

// compare decides by a password; want is the configured one.
func (d *Directory) compare(id *Identity, want, given string) Decision {
	s := &d.secrets
	if !IsBcrypt(want) {
		if !samePlain(want, given) {
			return s.slowly(deny(""), given)
		}
		return Decision{Identity: id}
	}
	if s.proven.matches(want, given) {
		return Decision{Identity: id}
	}
	return Decision{Identity: id, Hashes: true, Proof: func() error {
		if !sameHashed(want, given) {
			s.fill(want, given)
			return Denied("")
		}
		s.proven.note(want, given)
		return nil
	}}
}

// refuse makes the refusal r take as long as one for a wrong password.
func (d *Directory) refuse(r Decision, given string) Decision {
	s := &d.secrets
	s.proven.matches(s.hash, given) // compare checks every password once
	return s.slowly(r, given)
}

// slowly makes a certain refusal take as long as one after a hash comparison, if the
// directory has hashes.
func (d *decoys) slowly(r Decision, given string) Decision {
	if hash := d.hash; hash != "" {
		err := r.Err
		r.Hashes = true
		r.Proof = func() error {
			sameHashed(hash, given)
			return err
		}
	}
	return r
}

func deny(detail string) Decision { return Decision{Err: Denied(detail)} }

// identity returns the identity of u with its permissions.
func (d *Directory) identity(u *User) *Identity {
	id := NewIdentity(u.Account)
	id.Permissions, id.Configured = u.Permissions, u
	return id
}

// Shown returns the name of a client for monitors and logs, from what it sent.
func (cred *Credentials) Shown() (user, label string) {
	switch {
	case cred.Nkey != "":
		key := ShownKey(cred.Nkey)
		return key, "nkey:" + key
	case cred.User != "":
		name := ShownName(cred.User)
		return name, "user:" + name
	case cred.Token != "":
		return redacted, "token"
	}
	return "", ""
}

// Claimed returns the name that a refused client sent, for the log; "" if it sent none.
func (cred *Credentials) Claimed() string {
	switch {
	case cred.Nkey != "":
		return fmt.Sprintf("Nkey %q", ShownKey(cred.Nkey))
	case cred.User != "":
		return fmt.Sprintf("User %q", ShownName(cred.User))
	case cred.Token != "":
		return fmt.Sprintf("Token %q", redacted)
	}
	return ""
}
