package sublist

const (
	// fetchEntries is the size from which a cache does not stay in the processor's cache while
	// the bytes of messages pass through it.
	fetchEntries = 2048
	// FetchMax is the number of subjects that one call of Fetch takes.
	FetchMax = 32
)

// fetch reads first all tags and then all lines of the subjects, with the texts of long ones. No read depends on a branch.
func (c *cache) fetch(l *list, n int, subject func(i int) []byte) {
	if len(c.lines) < fetchEntries {
		return
	}
	var all [FetchMax]uint64
	tags := all[:min(n, FetchMax)]
	longest := 0
	for i := range tags {
		s := subject(i)
		longest = max(longest, len(s))
		k := keyOf(s)
		tags[i] = c.digest(s, &k) ^ l.salt
	}
	sum := uint64(0)
	for _, tag := range tags {
		base, _ := c.first(tag)
		sum += c.tags[base]
	}
	for _, tag := range tags {
		i := c.likely(tag)
		sum += c.lines[i].seen
		if longest > keySize && c.sources[i/sourcesEach] != nil {
			text := &c.source(i).text
			sum += uint64(text[24] + text[inlineText-9]) // the bytes that hasMiddle will compare
		}
	}
	c.fetched = sum // otherwise the compiler would drop the reads
}

// likely returns the line that has a tag, without a branch. If there is none, or more than one, it
// returns any line of the tag's group.
func (c *cache) likely(tag uint64) int {
	base := int(tag) & (len(c.tags) - 1) &^ (ways - 1)
	group := (*[ways]uint64)(c.tags[base:])
	return base + (one(group[1] == tag) | 2*one(group[2] == tag) | 3*one(group[3] == tag))
}

// one returns 1 if b is set, else 0. The compiler needs no branch for it.
func one(b bool) int {
	if b {
		return 1
	}
	return 0
}
