package resolver

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"peregrine/account/claimstore"
	"peregrine/internal/delivery"
)

// Servers compare their folders. One sends the hash of its tokens. Another one with a different hash answers with
// a message for each of these lines, and then with an empty one:
//
//	<key>|<token>       an account
//	-<key>|<request>    a tombstone: the signed request that has deleted the account
//
// Servers before nats-server 2.15.4 log an error for a tombstone, and go on with the next message.
const tombstoneMark = "-"

// compare asks other servers for their tokens.
func (r *folderSource) compare(sys *delivery.Account) {
	hash := r.folder.Hash()
	r.c.log.Debugf("DirResolver - Checking store state: %x", hash)
	_ = r.c.hub.Publish(sys, &delivery.OwnedMessage{Subject: claimsPack, Reply: r.inbox, Payload: hash[:]}, nil)
}

// onPack sends all tokens and tombstones to another server, if that has different tokens.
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
	err := r.folder.EachTombstone(func(key, request string) {
		if _, err := r.parseDeletion(request); err == nil { // its key may have lost the trust
			r.tell(m, []byte(tombstoneMark+key+"|"+request))
		}
	})
	if err != nil {
		c.log.Errorf("DirResolver - Error reading %s: %v", r.folder.Dir(), err)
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

// onMerge receives the tokens and tombstones of another server.
func (r *folderSource) onMerge(m *delivery.OwnedMessage) {
	log := r.c.log
	if len(m.Payload) == 0 {
		r.compared.Store(true)
		r.repeatDeletions(m.Account)
		log.Debugf("DirResolver - Merging finished and resulting in: %x", r.folder.Hash())
		return
	}
	before := r.folder.Hash()
	for line := range strings.SplitSeq(string(m.Payload), "\n") {
		if err := r.mergeLine(line); err != nil {
			log.Errorf("DirResolver - Merging resulted in error: %v", err)
			return
		}
	}
	log.Debugf("DirResolver - Merging succeeded and changed %x to %x", before, r.folder.Hash())
}

func (r *folderSource) mergeLine(line string) error {
	key, token, _ := strings.Cut(line, "|")
	key, isTombstone := strings.CutPrefix(key, tombstoneMark)
	switch {
	case r.cache && !r.folder.Has(key):
		return nil
	case isTombstone:
		return r.mergeTombstone(key, token)
	}
	changed, err := r.folder.Merge(line)
	for _, name := range changed {
		r.changed(name)
	}
	if request, _ := r.folder.Tombstone(key); request != "" && !r.folder.Has(key) {
		r.missed[request] = struct{}{}
	}
	return err
}

func (r *folderSource) mergeTombstone(name, request string) error {
	if r.folder.Deletes() == claimstore.NoDeletion {
		return nil
	}
	if known, _ := r.folder.Tombstone(name); known == request && !r.folder.Has(name) {
		return nil
	}
	d, err := r.parseDeletion(request)
	if err != nil {
		return fmt.Errorf("deletion of account %.111q: %w", name, err)
	}
	if !slices.Contains(d.names, name) {
		return fmt.Errorf("delete claim does not include account %.111q", name)
	}
	if err := r.delete(name, &d); !errors.Is(err, claimstore.ErrReissued) {
		return err
	}
	return nil
}

// repeatDeletions publishes the requests again whose accounts another server still has: that server may be too old for
// tombstones. Such a server compares no times either, so a request stays back if one of its accounts exists again.
func (r *folderSource) repeatDeletions(sys *delivery.Account) {
	for _, request := range slices.Sorted(maps.Keys(r.missed)) {
		if d, err := r.parseDeletion(request); err == nil && !d.expired() && !slices.ContainsFunc(d.names, r.folder.Has) {
			_ = r.c.hub.Publish(sys, &delivery.OwnedMessage{Subject: claimsDelete, Payload: []byte(request)}, nil)
		}
	}
	clear(r.missed)
}
