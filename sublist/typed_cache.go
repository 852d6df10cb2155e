package sublist

import "unsafe"

// Cache remembers match results for any number of lists. One loop owns it, so it takes
// no locks. Results are exact: a match that begins after Insert or Remove has returned
// sees the change.
//
// The zero value is ready to use, with the default bounds.
type Cache[T any] struct {
	core cacheHandle
}

// NewCache returns an empty cache.
func NewCache[T any](o CacheOptions) *Cache[T] {
	return &Cache[T]{core: cacheNew(o)}
}

// Match returns the receivers of a message on subject, which is borrowed. The result is
// shared and immutable. It is never nil, but empty if there is no interest.
func (c *Cache[T]) Match(l *List[T], subject []byte) *Result[T] {
	return c.MatchInto(l, subject, nil)
}

// MatchInto is like Match, but does not allocate for new subjects. If a subject is
// new to the cache and several sets have to be merged, the result is built in
// scratch, and stored only when the subject occurs again. The returned result may be
// scratch, so it must be used before the next call. With a nil scratch, MatchInto is
// Match.
func (c *Cache[T]) MatchInto(l *List[T], subject []byte, scratch *Result[T]) *Result[T] {
	return (*Result[T])(cacheMatch(&c.core, l.core, subject, unsafe.Pointer(scratch)))
}

// Known returns the cached result for subject, or nil if there is none or if it is
// outdated. It is shared and immutable.
func (c *Cache[T]) Known(l *List[T], subject []byte) *Result[T] {
	return (*Result[T])(cacheKnown(c.core, l.core, subject))
}

// Note returns a word that the caller may keep with the subject for which Known has just returned a result. The word is 0 when
// the subject enters the cache. The pointer is valid until the next call of another method.
func (c *Cache[T]) Note() *uint32 { return cacheNote(c.core) }

// Fetch reads the memory that matches of n subjects will need, FetchMax at most. A match waits for
// its tag and then for its line. Here no read depends on a branch, so the processor waits for all tags
// at once, and then for all lines. Fetch changes no result, and does nothing in a small cache.
func (c *Cache[T]) Fetch(l *List[T], n int, subject func(i int) []byte) {
	cacheFetch(&c.core, l.core, n, subject)
}

// Sweep checks the next n lines and drops outdated results. Called regularly, it
// releases subscribers that have ended, and the memory of a cache that is hardly used.
func (c *Cache[T]) Sweep(n int) { cacheSweep(&c.core, n) }

// Siblings are subjects of three tokens that differ in the last one and have the same receivers,
// such as the reply subjects of one client.
type Siblings[T any] struct {
	Result *Result[T] // shared and immutable; nil: there are no such subjects
	list   listHandle
	stem   string
}

// Siblings returns the siblings that begin with the first two tokens of subject. They borrow
// subject. Their result is that of a match at the time of this call.
func (c *Cache[T]) Siblings(l *List[T], subject []byte) Siblings[T] {
	res, stem := cacheSiblings(&c.core, l.core, subject)
	return Siblings[T]{(*Result[T])(res), l.core, stem}
}

// Has reports whether subject is one of the siblings.
func (g *Siblings[T]) Has(subject []byte) bool {
	return g.Result != nil && listHasSibling(g.list, g.stem, subject)
}
