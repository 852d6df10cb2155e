package sublist

import "unsafe"

// The functions in this file are the only way from the generic types to the plain core.
//
// Go compiles all methods of a generic type again in each package that can reach it through a field, a signature or an inlined
// body (golang/go#56718), and the core is made of table[E], lane[E] and atomic.Pointer[E]. So these functions name no type of the
// core in their signatures, and must not be inlined. TestImportersCompileNoCore checks that.

// subscriber stands for the caller's type. The core compares and stores pointers to it, and never follows them.
type subscriber byte

type (
	listHandle  unsafe.Pointer // *list
	cacheHandle unsafe.Pointer // *cache; nil in a zero Cache until its first use
)

// cacheAt returns the cache of a handle, and creates it if there is none.
func cacheAt(h *cacheHandle) *cache {
	if *h == nil {
		*h = cacheNew(CacheOptions{})
	}
	return (*cache)(*h)
}

//go:noinline
func listNew(o Options) listHandle { return listHandle(newList(o)) }

//go:noinline
func listInsert(h listHandle, subject, queue string, loop int, weight int32, sub unsafe.Pointer) (bool, error) {
	return (*list)(h).insert(subject, queue, loop, weight, (*subscriber)(sub))
}

//go:noinline
func listRemove(h listHandle, subject, queue string, sub unsafe.Pointer) bool {
	return (*list)(h).remove(subject, queue, (*subscriber)(sub))
}

//go:noinline
func listMatch(h listHandle, subject []byte, r unsafe.Pointer) {
	(*list)(h).match(subject, (*result)(r))
}

//go:noinline
func listHasSubject(h listHandle, subject string) bool { return (*list)(h).hasSubject(subject) }

//go:noinline
func listHasSibling(h listHandle, stem string, subject []byte) bool {
	return (*list)(h).hasSibling(stem, subject)
}

//go:noinline
func listNumInterest(h listHandle, subject []byte) (plain, queue int) {
	return (*list)(h).numInterest(subject)
}

// listAppendExact appends to the slice that dst points to.
//
//go:noinline
func listAppendExact(h listHandle, dst unsafe.Pointer, pattern string) {
	subs := (*[]*subscriber)(dst)
	*subs = (*list)(h).appendExact(*subs, pattern)
}

//go:noinline
func listWithKey(h listHandle, key uint64, sub unsafe.Pointer, yield func(string) bool) {
	(*list)(h).withKey(key, (*subscriber)(sub), yield)
}

//go:noinline
func listRange(h listHandle, f func(string, string, unsafe.Pointer) bool) {
	if h != nil { // a zero List is empty
		(*list)(h).each(func(subject, queue string, sub *subscriber) bool { return f(subject, queue, unsafe.Pointer(sub)) })
	}
}

//go:noinline
func listStats(h listHandle) Stats {
	if h == nil {
		return Stats{}
	}
	return (*list)(h).stats()
}

//go:noinline
func listWatch(h listHandle, subject, queue string, call func(interested bool)) (*Watch, error) {
	return (*list)(h).watch(subject, queue, call)
}

//go:noinline
func cacheNew(o CacheOptions) cacheHandle { return cacheHandle(&cache{o: o}) }

//go:noinline
func cacheMatch(h *cacheHandle, l listHandle, subject []byte, scratch unsafe.Pointer) unsafe.Pointer {
	return unsafe.Pointer(cacheAt(h).matchInto((*list)(l), subject, (*result)(scratch)))
}

//go:noinline
func cacheSiblings(h *cacheHandle, l listHandle, subject []byte) (res unsafe.Pointer, stem string) {
	r, stem := cacheAt(h).siblings((*list)(l), subject)
	return unsafe.Pointer(r), stem
}

//go:noinline
func cacheFetch(h *cacheHandle, l listHandle, n int, subject func(i int) []byte) {
	cacheAt(h).fetch((*list)(l), n, subject)
}

//go:noinline
func cacheNote(h cacheHandle) *uint32 {
	c := (*cache)(h)
	return &c.lines[c.known].note
}

//go:noinline
func cacheSweep(h *cacheHandle, n int) { cacheAt(h).sweep(n) }
