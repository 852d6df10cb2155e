package config

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Renewed reads the files of all TLS blocks again. If some have changed, next is a copy of o with their present content, and files
// names the first file of each such block; otherwise next is nil. A block whose new files cannot be used keeps its old content,
// and problems has the reason. The configuration file itself is not read.
func (o *Options) Renewed(env Env) (next *Options, files []string, problems []error) {
	env.complete()
	next = o.withTLS(func(t *TLS) *TLS {
		fresh, err := t.renewed(env, time.Now())
		if err != nil {
			problems = append(problems, fmt.Errorf("%s: %w", t.files()[0], err))
		} else if fresh != t {
			files = append(files, t.files()[0])
		}
		return fresh
	})
	if len(files) == 0 {
		return nil, nil, problems
	}
	return next, files, problems
}

// CertificateEnds returns when the certificates in use expire, by file.
func (o *Options) CertificateEnds() map[string]time.Time {
	ends := make(map[string]time.Time)
	o.withTLS(func(t *TLS) *TLS {
		for i, pair := range t.pairs {
			ends[t.files()[2*i]] = certificatesIn(pair[0])[0].NotAfter
		}
		return t
	})
	return ends
}

// AuthorityEnds returns when the next certificate in each ca_file expires. An expired one counts only if the file has no other.
func (o *Options) AuthorityEnds(now time.Time) map[string]time.Time {
	ends := make(map[string]time.Time)
	o.withTLS(func(t *TLS) *TLS {
		var all []time.Time
		for _, cert := range certificatesIn(t.authorities) {
			all = append(all, cert.NotAfter)
		}
		if len(all) > 0 {
			slices.SortFunc(all, time.Time.Compare)
			next, _ := slices.BinarySearchFunc(all, now, time.Time.Compare)
			ends[t.CAFile] = all[min(next, len(all)-1)]
		}
		return t
	})
	return ends
}

// withTLS returns a copy of o with the results of replace in place of the TLS blocks of listeners and links. The copy shares all
// other parts with o.
func (o *Options) withTLS(replace func(*TLS) *TLS) *Options {
	swap := func(t **TLS) {
		if *t != nil {
			*t = replace(*t)
		}
	}
	own(&o)
	swap(&o.TLS)
	if own(&o.WebSocket) {
		swap(&o.WebSocket.TLS)
	}
	if own(&o.MQTT) {
		swap(&o.MQTT.TLS)
	}
	if own(&o.Peregrine) && own(&o.Peregrine.HTTPAPI) {
		swap(&o.Peregrine.HTTPAPI.TLS)
	}
	if own(&o.Cluster) {
		swap(&o.Cluster.TLS)
	}
	if own(&o.Gateway) {
		swap(&o.Gateway.TLS)
		for _, g := range ownAll(&o.Gateway.Gateways) {
			swap(&g.TLS)
		}
	}
	if own(&o.LeafNode) {
		swap(&o.LeafNode.TLS)
		for _, m := range ownAll(&o.LeafNode.Remotes) {
			swap(&m.TLS)
			if own(&m.Proxy) {
				swap(&m.Proxy.TLS)
			}
		}
	}
	return o
}

// own replaces a block by a shallow copy. It returns false if there is no block.
func own[T any](block **T) bool {
	if *block == nil {
		return false
	}
	*block = new(**block)
	return true
}

// ownAll is own for a list of blocks. It returns the new list.
func ownAll[T any](blocks *[]*T) []*T {
	*blocks = slices.Clone(*blocks)
	for i := range *blocks {
		own(&(*blocks)[i])
	}
	return *blocks
}

// files returns the paths of each certificate and its key, and then that of the authorities.
func (t *TLS) files() (all []string) {
	if t.CertFile != "" {
		all = append(all, t.CertFile, t.KeyFile)
	}
	for _, pair := range t.Certs {
		all = append(all, pair.CertFile, pair.KeyFile)
	}
	if t.CAFile != "" {
		all = append(all, t.CAFile)
	}
	return all
}

// renewed returns a copy of t with the present content of its files. It returns t itself if they are unchanged, and with an error.
func (t *TLS) renewed(env Env, now time.Time) (*TLS, error) {
	if t.isCurrent(env) {
		return t, nil
	}
	fresh := *t
	fresh.pairs = nil
	fresh.authorities = nil
	if err := fresh.load(env, func(string) {}); err != nil {
		return t, err
	}
	if t.validAt(now) && !fresh.validAt(now) {
		return t, errors.New("the new certificate has expired or is not valid yet")
	}
	return &fresh, nil
}

// isCurrent reports whether the files still have the content that t has read.
func (t *TLS) isCurrent(env Env) bool {
	var contents [][]byte
	for _, pair := range t.pairs {
		contents = append(contents, pair[0], pair[1])
	}
	contents = append(contents, t.authorities)
	for i, path := range t.files() {
		if content, err := env.readPEM(path); err != nil || !bytes.Equal(content, contents[i]) {
			return false
		}
	}
	return true
}

func (t *TLS) validAt(now time.Time) bool {
	valid := true
	t.adviseDates(now, func(string) { valid = false })
	return valid
}
