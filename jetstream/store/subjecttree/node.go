package subjecttree

// node is a leaf or an inner node of one of four sizes.
type node[V any] interface {
	// inner returns nil for a leaf. A leaf does not support the other methods.
	inner() *head[V]
	// child returns a pointer to the child for a byte, or nil if there is none.
	child(c byte) *node[V]
	// add adds a child for a byte that has none. It returns the node, or a
	// larger node that replaces it. remove is the inverse.
	add(c byte, n node[V]) node[V]
	remove(c byte) node[V]
	// next returns the first child at or after a place, with its byte and the place after
	// it. The first place is 0. The child is nil if there is none.
	next(place int) (c byte, n node[V], after int)
}

// head contains the fields that all inner nodes have.
type head[V any] struct {
	prefix string   // shares memory with a subject below this node
	end    *leaf[V] // leaf of the subject that ends after prefix
	count  int      // number of children
}

type node4[V any] struct {
	head[V]
	keys [4]byte // ascending
	kids [4]node[V]
}

type node16[V any] struct {
	head[V]
	keys [16]byte // ascending
	kids [16]node[V]
}

type node48[V any] struct {
	head[V]
	place [256]byte // index into kids plus 1, 0 if there is no child
	kids  [48]node[V]
}

type node256[V any] struct {
	head[V]
	kids [256]node[V]
}

func (h *head[V]) inner() *head[V]               { return h }
func (l *leaf[V]) inner() *head[V]               { return nil }
func (l *leaf[V]) child(byte) *node[V]           { return nil }
func (l *leaf[V]) add(byte, node[V]) node[V]     { panic("subjecttree: add to a leaf") }
func (l *leaf[V]) remove(byte) node[V]           { panic("subjecttree: remove from a leaf") }
func (l *leaf[V]) next(int) (byte, node[V], int) { return 0, nil, 0 }

func (n *node4[V]) child(c byte) *node[V] {
	for i := range n.count {
		if n.keys[i] == c {
			return &n.kids[i]
		}
	}
	return nil
}

func (n *node4[V]) add(c byte, child node[V]) node[V] {
	if n.count == len(n.keys) {
		larger := &node16[V]{head: n.head}
		copy(larger.keys[:], n.keys[:])
		copy(larger.kids[:], n.kids[:])
		return larger.add(c, child)
	}
	put(n.keys[:], n.kids[:], n.count, c, child)
	n.count++
	return n
}

func (n *node4[V]) remove(c byte) node[V] {
	take(n.keys[:], n.kids[:], n.count, c)
	n.count--
	return n
}

func (n *node4[V]) next(place int) (byte, node[V], int) {
	if place >= n.count {
		return 0, nil, 0
	}
	return n.keys[place], n.kids[place], place + 1
}

func (n *node16[V]) child(c byte) *node[V] {
	for i := range n.count {
		if n.keys[i] == c {
			return &n.kids[i]
		}
	}
	return nil
}

func (n *node16[V]) add(c byte, child node[V]) node[V] {
	if n.count == len(n.keys) {
		larger := &node48[V]{head: n.head}
		for i, key := range n.keys {
			larger.place[key] = byte(i + 1)
			larger.kids[i] = n.kids[i]
		}
		return larger.add(c, child)
	}
	put(n.keys[:], n.kids[:], n.count, c, child)
	n.count++
	return n
}

func (n *node16[V]) remove(c byte) node[V] {
	take(n.keys[:], n.kids[:], n.count, c)
	if n.count--; n.count > 3 {
		return n
	}
	smaller := &node4[V]{head: n.head}
	copy(smaller.keys[:], n.keys[:n.count])
	copy(smaller.kids[:], n.kids[:n.count])
	return smaller
}

func (n *node16[V]) next(place int) (byte, node[V], int) {
	if place >= n.count {
		return 0, nil, 0
	}
	return n.keys[place], n.kids[place], place + 1
}

func (n *node48[V]) child(c byte) *node[V] {
	if p := n.place[c]; p != 0 {
		return &n.kids[p-1]
	}
	return nil
}

func (n *node48[V]) add(c byte, child node[V]) node[V] {
	if n.count == len(n.kids) {
		larger := &node256[V]{head: n.head}
		for key, p := range n.place {
			if p != 0 {
				larger.kids[key] = n.kids[p-1]
			}
		}
		return larger.add(c, child)
	}
	for i := range n.kids {
		if n.kids[i] == nil {
			n.kids[i], n.place[c] = child, byte(i+1)
			break
		}
	}
	n.count++
	return n
}

func (n *node48[V]) remove(c byte) node[V] {
	n.kids[n.place[c]-1], n.place[c] = nil, 0
	if n.count--; n.count > 12 {
		return n
	}
	smaller := &node16[V]{head: n.head}
	i := 0
	for c, child, at := n.next(0); child != nil; c, child, at = n.next(at) {
		smaller.keys[i], smaller.kids[i] = c, child
		i++
	}
	return smaller
}

func (n *node48[V]) next(place int) (byte, node[V], int) {
	for ; place < len(n.place); place++ {
		if p := n.place[place]; p != 0 {
			return byte(place), n.kids[p-1], place + 1
		}
	}
	return 0, nil, 0
}

func (n *node256[V]) child(c byte) *node[V] {
	if n.kids[c] != nil {
		return &n.kids[c]
	}
	return nil
}

func (n *node256[V]) add(c byte, child node[V]) node[V] {
	n.kids[c] = child
	n.count++
	return n
}

func (n *node256[V]) remove(c byte) node[V] {
	n.kids[c] = nil
	if n.count--; n.count > 40 {
		return n
	}
	smaller := &node48[V]{head: n.head}
	i := 0
	for c, child, at := n.next(0); child != nil; c, child, at = n.next(at) {
		smaller.kids[i], smaller.place[c] = child, byte(i+1)
		i++
	}
	return smaller
}

func (n *node256[V]) next(place int) (byte, node[V], int) {
	for ; place < len(n.kids); place++ {
		if child := n.kids[place]; child != nil {
			return byte(place), child, place + 1
		}
	}
	return 0, nil, 0
}

// put inserts a key in order into arrays that hold count keys.
func put[V any](keys []byte, kids []node[V], count int, c byte, child node[V]) {
	i := count
	for i > 0 && keys[i-1] > c {
		keys[i], kids[i] = keys[i-1], kids[i-1]
		i--
	}
	keys[i], kids[i] = c, child
}

// take removes a key from arrays that hold count keys.
func take[V any](keys []byte, kids []node[V], count int, c byte) {
	i := 0
	for keys[i] != c {
		i++
	}
	copy(keys[i:count], keys[i+1:count])
	copy(kids[i:count], kids[i+1:count])
	kids[count-1] = nil
}
