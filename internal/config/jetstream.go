package config

import (
	"cmp"
	"crypto/fips140"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"peregrine/internal/config/grammar"
	"peregrine/sublist"
)

// JetStream has the options of JetStream.
type JetStream struct {
	Enabled         bool
	StoreDir        string // folder of streams; Complete sets it
	Strict          bool   // refuse requests with unknown fields
	MaxMemory       int64
	MaxStore        int64 // -1: 75 % of the free disk
	Domain          string
	SyncInterval    time.Duration
	SyncAlways      bool
	EncryptionKey   string
	PrevKey         string
	Cipher          string // "chacha" or "aes"
	ExtensionHint   string
	UniqueTag       string
	Limits          JetStreamLimits
	TPM             TPM
	MaxCatchup      int64
	MaxBufferedSize int64
	MaxBufferedMsgs int
	RequestQueue    int64
	InfoQueue       int64
	MetaCompact     uint64
	MetaCompactSize uint64
	MetaCompactSync bool
	MaxConcurrentIO int
}

// complete sets the options of j that follow from others. storeDir is the option
// store_dir.
func (j *JetStream) complete(r *reader, storeDir string) {
	if storeDir == "" {
		storeDir, _ = DefaultStoreDir()
	}
	j.StoreDir = filepath.Join(storeDir, "jetstream")
	j.InfoQueue = cmp.Or(j.InfoQueue, j.RequestQueue)
	jsLimitsBlock.keys().complete(r, "", &j.Limits)
}

// DefaultStoreDir returns the folder that stands for an empty store_dir, or "" if the user has no home directory. systemd names the
// folder of a service in STATE_DIRECTORY, and so does the container image. Without that variable, temporary is the folder in which
// nats-server and versions before 0.4 store their streams.
func DefaultStoreDir() (dir, temporary string) {
	if dir, _, _ := strings.Cut(os.Getenv("STATE_DIRECTORY"), ":"); dir != "" {
		return dir, ""
	}
	temporary = filepath.Join(os.TempDir(), "nats")
	if state := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(state) {
		return filepath.Join(state, "peregrine"), temporary
	}
	if home, _ := os.UserHomeDir(); filepath.IsAbs(home) {
		return filepath.Join(home, ".local", "state", "peregrine"), temporary
	}
	return "", temporary
}

// InForce returns a copy of j with the standard values of limits that are not
// set.
func (j *JetStream) InForce() *JetStream {
	all := *j
	r := new(reader)
	jetStreamBlock.keys().standards(r, &all)
	jsLimitsBlock.keys().standards(r, &all.Limits)
	batchBlock.keys().standards(r, &all.Limits.Batch)
	// Callers get the default of nats-server. The server reads the field of j, where 0 follows the usable memory.
	all.MaxBufferedSize = cmp.Or(all.MaxBufferedSize, 128<<20)
	return &all
}

// JetStreamLimits are limits on requests of clients. Zero is no limit, or the
// standard value that InForce sets.
type JetStreamLimits struct {
	MaxAckPending       int
	MaxHAAssets         int
	MaxRequestBatch     int
	DefaultMaxConsumers int
	DuplicateWindow     time.Duration
	Batch               BatchLimits
}

// String returns the limits that are set, as a file has them.
func (l JetStreamLimits) String() string {
	var set []string
	add := func(name string, value any) {
		if !reflect.ValueOf(value).IsZero() {
			set = append(set, fmt.Sprintf("%s: %v", name, value))
		}
	}
	add("max_ack_pending", l.MaxAckPending)
	add("max_ha_assets", l.MaxHAAssets)
	add("max_request_batch", l.MaxRequestBatch)
	add("default_max_consumers", l.DefaultMaxConsumers)
	add("duplicate_window", l.DuplicateWindow)
	add("batch.max_inflight_per_stream", l.Batch.MaxInflightPerStream)
	add("batch.max_inflight_total", l.Batch.MaxInflightTotal)
	add("batch.max_msgs", l.Batch.MaxMsgs)
	add("batch.timeout", l.Batch.Timeout)
	return "{ " + strings.Join(set, ", ") + " }"
}

// BatchLimits are limits on atomic batches of messages.
type BatchLimits struct {
	MaxInflightPerStream int
	MaxInflightTotal     int
	MaxMsgs              int
	Timeout              time.Duration
}

// TPM has the options of a trusted platform module that keeps the encryption key.
type TPM struct {
	KeysFile           string
	EncryptionPassword string
	SRKPassword        string
	PCR                int
	Cipher             string
}

// fixedTPM makes the Spec of an option of the trusted platform module.
func fixedTPM(s Spec) Spec {
	s.Part = PartTPM
	return s
}

// jetStreamEntry is the option jetstream, which accepts a block, a switch or a
// word.
var jetStreamEntry = func() entry[*Options] {
	e := nested("jetstream", "Expected map, bool or string to define JetStream, got %s", func(o *Options) **JetStream { return &o.JetStream }, &jetStreamBlock,
		Spec{Unset: "off", Range: "true, false, `enabled`, `disabled` or see the keys below", Reload: Partly, ReloadNote: "can be enabled or disabled on a standalone server; other changes depend on the key",
			Flag: commandFlag(JetStreamFlags, "js jetstream", "", "Enable JetStream"), Varz: "jetstream", Part: PartJetStream, Doc: "JetStream settings. Adding the block enables JetStream."})
	read := e.read
	e.read = func(r *reader, k key, into any) {
		o := into.(*Options)
		switch k.Kind {
		case grammar.Bool:
			o.JetStream = &JetStream{Enabled: k.Bool, Strict: true}
		case grammar.String:
			switch strings.ToLower(k.Str) {
			case "enabled", "enable":
				o.JetStream = &JetStream{Enabled: true, Strict: true}
			case "disabled", "disable":
				o.JetStream = &JetStream{Strict: true}
			default:
				r.errorf(k.Value, "Expected 'enabled' or 'disabled' for string value, got '%s'", k.Str)
			}
		default:
			o.JetStream = &JetStream{Enabled: true, Strict: true}
			r.blaming(k.Value, func() { read(r, k, o) })
		}
	}
	return e
}()

// fixedJS makes the Spec of an option that a reload cannot change.
func fixedJS(s Spec) Spec {
	s.Part = cmp.Or(s.Part, PartJetStream)
	return s
}

// metaCheckpoints is the reason why the keys about the log of assignments have no effect.
const metaCheckpoints = "the meta group shares the commit log and checkpoints with streams"

var jetStreamBlock = block[*JetStream]{entries: []entry[*JetStream]{
	boolean("enabled", func(j *JetStream) *bool { return &j.Enabled },
		Spec{Aliases: []string{"enable"}, Unset: "true", Reload: Live, Log: "JetStream", Part: PartJetStream, Doc: "Enable or disable JetStream without removing the block."}),
	custom("store_dir", kindPath, func(r *reader, k key, _ *JetStream) {
		if dir, ok := r.str(k.Value); !secondStoreDir(r, k.Value) && ok {
			r.opts.StoreDir = dir
		}
	}, nil,
		Spec{Aliases: []string{"store", "storedir"}, Use: "Options.StoreDir", Unset: "the top-level `store_dir`", Range: "a path", Reload: Partly, ReloadNote: "only while JetStream is disabled",
			Part: PartJetStream, Doc: "JetStream data directory."}),
	jsSize("max_memory_store", []string{"max_mem_store", "max_mem"}, "max_mem_store", func(j *JetStream) *int64 { return &j.MaxMemory },
		Spec{Default: "-1", ZeroCounts: true, Reload: Partly, ReloadNote: "an explicit size can be increased", Use: "MaxMemory", Doc: "Total size limit for memory-backed streams; -1 means 75 % of usable memory."}),
	jsSize("max_file_store", []string{"max_file"}, "max_file_store", func(j *JetStream) *int64 { return &j.MaxStore },
		Spec{Default: "-1", ZeroCounts: true, Reload: Partly, ReloadNote: "an explicit size can be increased", Use: "MaxStore", Doc: "Total size limit for file-backed streams; -1 means 75 % of free disk space."}),
	text("domain", func(j *JetStream) *string { return &j.Domain },
		fixedJS(Spec{Unset: "none", Range: "a token of a subject", Doc: "JetStream domain, which identifies these streams across leaf node connections."})),
	custom("strict", kindBool, func(r *reader, k key, j *JetStream) {
		if k.Kind != grammar.Bool {
			r.errorf(k.Value, "Expected 'true' or 'false' for bool value, got '%s'", k.Value)
			return
		}
		j.Strict = k.Bool
	}, func(j *JetStream) any { return j.Strict },
		fixedJS(Spec{Use: "Strict", Default: "true", ZeroCounts: true, Range: "true or false", Doc: "Reject requests with unknown fields."})),
	custom("sync_interval", "duration or `always`", func(r *reader, k key, j *JetStream) {
		if k.Kind == grammar.String && strings.EqualFold(k.Str, "always") {
			j.SyncAlways, j.SyncInterval = true, 0
			return
		}
		if d, ok := r.duration(k.Value, k.name); ok {
			j.SyncAlways, j.SyncInterval = false, d
		}
	}, func(j *JetStream) any {
		if j.SyncAlways {
			return "always"
		}
		return j.SyncInterval
	}, fixedJS(Spec{Use: "SyncInterval", Aliases: []string{"sync"}, Default: `"always"`, ZeroCounts: true, Range: "`always` or a duration",
		Doc: "When to fsync messages: before acknowledging them (`always`), or at this interval. Replicated streams always fsync first."})),
	credential("encryption_key", func(j *JetStream) *string { return &j.EncryptionKey },
		fixedJS(Spec{Aliases: []string{"key", "ek"}, Unset: "none", Secret: true, Doc: "Key for encryption at rest."})),
	text("prev_encryption_key", func(j *JetStream) *string { return &j.PrevKey },
		fixedJS(Spec{Aliases: []string{"prev_key", "prev_ek"}, Unset: "none", Secret: true, Doc: "Previous encryption key, used during key rotation."})),
	jsCipher(func(j *JetStream) *string { return &j.Cipher }, PartJetStream),
	text("extension_hint", func(j *JetStream) *string { return &j.ExtensionHint },
		fixedJS(Spec{Use: "ExtensionHint", Part: PartStreamCluster, Aside: true, Unset: "none", Range: "`will_extend` or `no_extend`", Doc: "Whether a leaf node that shares its hub's system account and domain joins the hub's JetStream cluster."})),
	custom("unique_tag", kindText, func(r *reader, k key, j *JetStream) {
		if tag, ok := r.str(k.Value); ok {
			j.UniqueTag = strings.ToLower(strings.TrimSpace(tag))
		}
	}, func(j *JetStream) any { return j.UniqueTag },
		fixedJS(Spec{Use: "UniqueTag", Part: PartStreamCluster, Aside: true, Unset: "none", Range: "a tag prefix, such as `az:`", Doc: "Place a stream's replicas on servers with different values for this tag."})),
	inside(custom("limits", kindBlock, func(r *reader, k key, j *JetStream) {
		if k.Kind != grammar.Map {
			r.errorf(k.Value, "Expected a map to define JetStreamLimits, got %s", k.Kind)
			return
		}
		j.Limits = JetStreamLimits{}
		jsLimitsBlock.read(r, k.Map, "", &j.Limits)
	}, func(j *JetStream) any { return j.Limits },
		Spec{Unset: "none", Reload: Live, Use: "Limits", Log: "JetStream limits", Part: PartJetStream, Doc: "Server-wide JetStream limits."}), &jsLimitsBlock),
	inside(custom("tpm", kindBlock, func(r *reader, k key, j *JetStream) {
		if k.Kind != grammar.Map {
			r.errorf(k.Value, "Expected a map to define JetStreamLimits, got %s", k.Kind)
			return
		}
		j.TPM = TPM{}
		tpmBlock.read(r, k.Map, "", &j.TPM)
	}, func(j *JetStream) any { return j.TPM },
		fixedTPM(Spec{Use: "TPM", Unset: "none", Doc: "Keep the encryption key in the machine's trusted platform module."})), &tpmBlock),
	jsSize("max_outstanding_catchup", nil, "", func(j *JetStream) *int64 { return &j.MaxCatchup },
		fixedJS(Spec{Part: PartStreamCluster, Aside: true, Standard: "64MB", Range: "0 or more bytes", Doc: "Maximum bytes in flight to replicas that are catching up. On servers with little memory, the default is a sixteenth of the heap."})),
	jsSize("max_buffered_size", nil, "", func(j *JetStream) *int64 { return &j.MaxBufferedSize },
		fixedJS(Spec{Use: "MaxBufferedSize", Unset: "a share of the usable memory, at most 32 MiB", Range: "0 or more bytes", Doc: "Maximum bytes queued for storage, per shard."})),
	jsCount("max_buffered_msgs", func(j *JetStream) *int { return &j.MaxBufferedMsgs },
		fixedJS(Spec{Use: "MaxBufferedMsgs", Standard: "100000", Range: "0 or more", Doc: "Maximum messages queued for storage, per shard."})),
	jsCount("request_queue_limit", func(j *JetStream) *int64 { return &j.RequestQueue },
		fixedJS(Spec{Use: "RequestQueue", Default: "10000", Range: "1 or more", Doc: "Maximum number of queued API requests."})),
	jsCount("info_queue_limit", func(j *JetStream) *int64 { return &j.InfoQueue },
		fixedJS(Spec{Use: "InfoQueue", Unset: "`request_queue_limit`", Range: "1 or more", Doc: "Maximum number of queued info requests."})),
	custom("meta_compact", kindInt, func(r *reader, k key, j *JetStream) {
		if k.Kind != grammar.Int || k.Int < 0 {
			r.errorf(k.Value, "Expected an absolute size for %q, got %v", k.name, k.Value)
			return
		}
		j.MetaCompact = uint64(k.Int)
	}, func(j *JetStream) any { return j.MetaCompact },
		Spec{Use: "MetaCompact", Unset: "0", Range: "0 or more entries", Reload: Live, Part: PartStreamCluster, Aside: true, Ignored: metaCheckpoints, Doc: "Number of entries at which the meta log is compacted."}),
	custom("meta_compact_size", kindSize, func(r *reader, k key, j *JetStream) {
		n, err := storageSize(k.Value)
		switch {
		case err != nil:
			r.errorf(k.Value, "%s %v", strings.ToLower(k.name), err)
		case n < 0:
			r.errorf(k.Value, "Expected an absolute size for %q, got %v", k.name, k.Value)
		default:
			j.MetaCompactSize = uint64(n)
		}
	}, func(j *JetStream) any { return j.MetaCompactSize },
		Spec{Use: "MetaCompactSize", Unset: "0", Range: "0 or more bytes", Reload: Live, Part: PartStreamCluster, Aside: true, Ignored: metaCheckpoints, Doc: "Size at which the meta log is compacted."}),
	boolean("meta_compact_sync", func(j *JetStream) *bool { return &j.MetaCompactSync },
		Spec{Reload: Live, Part: PartStreamCluster, Aside: true, Ignored: metaCheckpoints, Doc: "Compact the meta log synchronously."}),
	custom("max_concurrent_io", kindInt, func(r *reader, k key, j *JetStream) {
		if k.Kind != grammar.Int || k.Int < 4 || k.Int > 8192 {
			r.errorf(k.Value, "Expected an absolute size for %q between 4 and 8192, got %v", k.name, k.Value)
			return
		}
		j.MaxConcurrentIO = int(k.Int)
	}, func(j *JetStream) any { return j.MaxConcurrentIO },
		fixedJS(Spec{Use: "MaxConcurrentIO", Default: "4096", Range: "4 to 8192", Doc: "Maximum number of concurrent disk operations."})),
}}

// storageSize reads a size in bytes, or a string that ends in K, M, G or T.
func storageSize(v *grammar.Value) (int64, error) {
	switch {
	case v.Kind == grammar.Int:
		return v.Int, nil
	case v.Kind != grammar.String:
		return 0, errors.New("must be a size")
	case v.Str == "":
		return 0, nil
	}
	last := len(v.Str) - 1
	n, err := strconv.ParseInt(v.Str[:last], 10, 64)
	unit := strings.IndexByte("KMGT", v.Str[last])
	if err != nil || unit < 0 {
		return 0, errors.New("sizes defined as strings must end in K, M, G, T" + help(v, grammar.Int))
	}
	shift := 10 * (unit + 1)
	if n > math.MaxInt64>>shift || n < math.MinInt64>>shift {
		return 0, errors.New("is too big")
	}
	return n << shift, nil
}

// jsSize makes an option for a storage size. called is its name in messages; ""
// is the key as written in the file.
func jsSize(name string, aliases []string, called string, at func(*JetStream) *int64, s Spec) entry[*JetStream] {
	s = used(s, at)
	s.Aliases, s.Part = aliases, cmp.Or(s.Part, PartJetStream)
	if s.Range == "" {
		s.Range = `bytes, or a string such as "10G"`
	}
	return custom(name, kindSize, func(r *reader, k key, j *JetStream) {
		n, err := storageSize(k.Value)
		if err != nil {
			field := called
			if field == "" {
				field = strings.ToLower(k.name)
			}
			r.errorf(k.Value, "%s %v", field, err)
			return
		}
		*at(j) = n
	}, func(j *JetStream) any { return *at(j) }, s)
}

// jsCount makes an option for a number of things.
func jsCount[N number](name string, at func(*JetStream) *N, s Spec) entry[*JetStream] {
	return custom(name, kindInt, func(r *reader, k key, j *JetStream) {
		if k.Kind != grammar.Int {
			r.errorf(k.Value, "Expected a parseable size for %q, got %v%s", k.name, k.Value, help(k.Value, grammar.Int))
			return
		}
		*at(j) = fit[N](k.Int)
	}, func(j *JetStream) any { return *at(j) }, used(s, at))
}

func jsCipher[T any](at func(T) *string, part Part) entry[T] {
	return custom("cipher", kindText, func(r *reader, k key, into T) {
		name, ok := r.str(k.Value)
		if !ok {
			return
		}
		switch strings.ToLower(name) {
		case "chacha", "chachapoly":
			*at(into) = "chacha"
		case "aes":
			*at(into) = "aes"
		default:
			r.errorf(k.Value, "Unknown cipher type: %q", name)
		}
	}, func(t T) any { return *at(t) },
		Spec{Use: "Cipher", Default: `"chacha"`, Range: "`chacha`, `chachapoly` or `aes`", Part: part, Doc: "Cipher for encryption at rest."})
}

// jsLimit makes an option for a limit on requests of clients. s has its default
// and Doc.
func jsLimit[T any](name string, at func(T) *int, s Spec) entry[T] {
	s.Range, s.Reload, s.Part = "0 or more", Live, cmp.Or(s.Part, PartJetStream)
	return integer(name, at, unset(s, "unlimited"))
}

// jsDuration makes an option for a duration. As in nats-server, its errors do
// not name the key.
func jsDuration[T any](name string, at func(T) *time.Duration, s Spec) entry[T] {
	s.Range, s.Reload, s.Part = `a string such as "2m"`, Live, PartJetStream
	return custom(name, kindDuration, func(r *reader, k key, into T) {
		text, ok := r.str(k.Value)
		if !ok {
			return
		}
		d, err := time.ParseDuration(text)
		if err != nil {
			r.errorf(k.Value, "%v", err)
			return
		}
		*at(into) = d
	}, func(t T) any { return *at(t) }, used(unset(s, "no limit"), at))
}

var jsLimitsBlock = block[*JetStreamLimits]{entries: []entry[*JetStreamLimits]{
	jsLimit("max_ack_pending", func(l *JetStreamLimits) *int { return &l.MaxAckPending }, Spec{Doc: "Maximum unacknowledged messages per consumer."}),
	jsLimit("max_ha_assets", func(l *JetStreamLimits) *int { return &l.MaxHAAssets }, Spec{Part: PartStreamCluster, Aside: true, Doc: "Maximum replicated streams on this server. Consumers do not count."}),
	jsLimit("max_request_batch", func(l *JetStreamLimits) *int { return &l.MaxRequestBatch }, Spec{Doc: "Maximum messages per pull request."}),
	jsLimit("default_max_consumers", func(l *JetStreamLimits) *int { return &l.DefaultMaxConsumers }, Spec{Default: "1000", Doc: "Consumer limit for streams that do not set one; -1 means unlimited."}),
	jsDuration("duplicate_window", func(l *JetStreamLimits) *time.Duration { return &l.DuplicateWindow }, Spec{Doc: "Maximum duplicate window for a stream."}),
	inside(custom("batch", kindBlock, func(r *reader, k key, l *JetStreamLimits) {
		if k.Kind != grammar.Map {
			r.errorf(k.Value, "Expected a map to define batch limits, got %s", k.Kind)
			return
		}
		batchBlock.read(r, k.Map, "", &l.Batch)
	}, nil, Spec{Unset: "the standard limits", Reload: Live, Use: "Batch", Part: PartJetStream, Doc: "Limits for batch publishing."}), &batchBlock),
}}

var batchBlock = block[*BatchLimits]{entries: []entry[*BatchLimits]{
	jsLimit("max_inflight_per_stream", func(b *BatchLimits) *int { return &b.MaxInflightPerStream }, Spec{Standard: "50", Doc: "Maximum open batches per stream."}),
	jsLimit("max_inflight_total", func(b *BatchLimits) *int { return &b.MaxInflightTotal }, Spec{Standard: "1000", Doc: "Maximum open batches per server."}),
	jsLimit("max_msgs", func(b *BatchLimits) *int { return &b.MaxMsgs }, Spec{Standard: "1000", Doc: "Maximum messages per batch."}),
	jsDuration("timeout", func(b *BatchLimits) *time.Duration { return &b.Timeout }, Spec{Standard: `"10s"`, Doc: "Time without a new message after which a batch is abandoned."}),
}}

var tpmBlock = block[*TPM]{entries: []entry[*TPM]{
	filePath("keys_file", func(t *TPM) *string { return &t.KeysFile }, fixedTPM(Spec{Unset: "required", Doc: "File with the sealed keys."})),
	text("encryption_password", func(t *TPM) *string { return &t.EncryptionPassword }, fixedTPM(Spec{Unset: "none", Secret: true, Doc: "Password of the keys."})),
	text("srk_password", func(t *TPM) *string { return &t.SRKPassword }, fixedTPM(Spec{Unset: "none", Secret: true, Doc: "Password of the storage root key."})),
	integer("pcr", func(t *TPM) *int { return &t.PCR }, fixedTPM(Spec{Unset: "22", Range: "0 to 23", Doc: "Register that the keys are bound to."})),
	jsCipher(func(t *TPM) *string { return &t.Cipher }, PartTPM),
}}

// checkJetStream checks JetStream's options against each other.
func (o *Options) checkJetStream() error {
	if err := o.checkDefaultDomain(); err != nil {
		return err
	}
	j := o.JetStream
	if j == nil {
		return nil
	}
	if j.Domain != "" {
		if subject := "$JS." + j.Domain + ".API.>"; !sublist.IsValidSubject(subject) {
			return fmt.Errorf("invalid domain name: derived %q is not a valid subject", subject)
		}
		if strings.ContainsAny(j.Domain, " \t\r\n\f.*>") {
			return errors.New("invalid domain name: may not contain ., * or >")
		}
		if slices.Contains(reservedDomains, j.Domain) {
			return fmt.Errorf("invalid domain name: %q is reserved", j.Domain)
		}
	}
	if j.Enabled && j.EncryptionKey+j.PrevKey != "" && fips140.Enforced() {
		return errors.New("JetStream cannot encrypt in FIPS 140-only mode: use GODEBUG=fips140=on with `cipher: aes`, or an encrypted disk")
	}
	j.ExtensionHint = strings.ToLower(j.ExtensionHint)
	knownHint := slices.Contains([]string{"", "will_extend", "no_extend"}, j.ExtensionHint)
	if !j.Enabled || o.Cluster == nil || o.Cluster.Port == 0 {
		if !knownHint { // only a cluster refuses it
			j.ExtensionHint = "no_extend"
		}
		return nil
	}
	switch {
	case o.ServerName == "":
		return errors.New("jetstream cluster requires `server_name` to be set")
	case o.Cluster.Name == "":
		return errors.New("jetstream cluster requires `cluster.name` to be set")
	}
	if !knownHint {
		return fmt.Errorf("expected 'no_extend' for string value, got '%s'", j.ExtensionHint)
	}
	if j.MaxCatchup < 0 {
		return errors.New("jetstream max catchup cannot be negative")
	}
	return nil
}

// reservedDomains cannot be names of domains, because subjects of JetStream have
// these tokens in the same position.
var reservedDomains = []string{"ACK", "FC", "SNAPSHOT", "EVENT"}

func (o *Options) checkDefaultDomain() error {
	for name, domain := range o.DefaultJSDomain {
		a := o.account(name)
		switch {
		case len(o.Operators) > 0 && !isAccountID(name):
			return fmt.Errorf("default_js_domain contains account name %q, which is not a valid public account nkey", name)
		case len(o.Operators) == 0 && a != nil && a.JetStream != nil && domain != "":
			return fmt.Errorf("default_js_domain contains account name %q with enabled JetStream", name)
		case len(o.Operators) == 0 && a == nil && name != GlobalAccount:
			return fmt.Errorf("in non operator mode, `default_js_domain` references non existing account %q", name)
		case name == o.systemAccount():
			return fmt.Errorf("system account %q can not be in default_js_domain", name)
		case domain != "" && !sublist.IsValidSubject("$JS."+domain+".API.>"), slices.Contains(reservedDomains, domain):
			return fmt.Errorf("default_js_domain contains account %q with invalid domain name %q", name, domain)
		}
	}
	return nil
}

// systemAccount returns the name of the system account.
func (o *Options) systemAccount() string {
	if o.SystemAccount == "" {
		return SystemAccount
	}
	return o.SystemAccount
}
