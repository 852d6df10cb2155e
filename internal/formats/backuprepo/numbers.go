package backuprepo

// These methods name the four numbers in the name of an object, by kind. The package's documentation has the format.

// An owner's claim, or the mark that frees it.

func (o object) epoch() uint64 { return o.numbers[0] }
func (o object) owner() uint64 { return o.numbers[1] }
func (o object) turn() uint64  { return o.numbers[3] }

// An index or a pack. A start has writer and random too, and a notice has random.

// pruningWriter is the writer of the packs that pruning writes. They have a generation instead of a round.
const pruningWriter = 0

func (o object) writer() uint64         { return o.numbers[0] }
func (o object) round() uint64          { return o.numbers[1] }
func (o object) packGeneration() uint64 { return o.numbers[1] }
func (o object) random() uint64         { return o.numbers[2] }

// resumes reports whether a point of an index continues one that its writer has read from the repository.
func (o object) resumes() bool { return o.numbers[3] != 0 }

// A base, or the heads for it.

func (o object) generation() uint64 { return o.numbers[0] }
func (o object) baseID() uint64     { return o.numbers[1] }
func (o object) headsTime() uint64  { return o.numbers[2] }

// The other kinds.

func (o object) startNumber() uint64  { return o.numbers[1] }
func (o object) startKeep() uint64    { return o.numbers[3] }
func (o object) holdKeep() uint64     { return o.numbers[0] }
func (o object) holdEnd() uint64      { return o.numbers[1] }
func (o object) noticeType() uint64   { return o.numbers[0] }
func (o object) verifiedTime() uint64 { return o.numbers[0] }
func (o object) prunedTime() uint64   { return o.numbers[1] }
