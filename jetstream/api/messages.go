package api

import "time"

// Response begins the answer to every API request.
type Response struct {
	Type  string `json:"type"`
	Error *Error `json:"error,omitempty"`
}

// Paged is a member of answers that come in pages.
type Paged struct {
	Total  int `json:"total"`
	Offset int `json:"offset"`
	Limit  int `json:"limit"`
}

// Sizes of pages.
const (
	NamesLimit          = 1024
	ListLimit           = 256
	SubjectDetailsLimit = 100_000
)

// PagedRequest asks for a page.
type PagedRequest struct {
	Offset int `json:"offset"`
}

// Page cuts a page out of total things, beginning at offset. The page is the part [from:to]; p
// describes it in the answer. An offset outside of the things moves to their nearest end.
func Page(offset, total, limit int) (from, to int, p Paged) {
	from = min(max(offset, 0), total)
	return from, min(from+limit, total), Paged{Total: total, Offset: from, Limit: limit}
}

// StreamConfigRequest is the body of STREAM.CREATE and STREAM.UPDATE.
type StreamConfigRequest struct {
	StreamConfig
	Pedantic bool `json:"pedantic,omitempty"` // refuse instead of adjusting
}

// DecodeStreamConfig is Decode for the body of STREAM.CREATE and STREAM.UPDATE.
func DecodeStreamConfig(body []byte, strict bool) (*StreamConfigRequest, *Error) {
	r := &StreamConfigRequest{Storage: storageUnset}
	return r, Decode(body, r, strict)
}

// StreamNamesRequest is the body of STREAM.NAMES.
type StreamNamesRequest struct {
	PagedRequest
	Subject string `json:"subject,omitempty"`
}

// StreamListRequest is the body of STREAM.LIST.
type StreamListRequest StreamNamesRequest

// StreamInfoRequest is the body of STREAM.INFO.
type StreamInfoRequest struct {
	PagedRequest
	DeletedDetails bool   `json:"deleted_details,omitempty"`
	SubjectsFilter string `json:"subjects_filter,omitempty"`
}

// StreamPurgeRequest is the body of STREAM.PURGE. Sequence is the first to stay.
type StreamPurgeRequest struct {
	Sequence uint64 `json:"seq,omitempty"`
	Subject  string `json:"filter,omitempty"`
	Keep     uint64 `json:"keep,omitempty"`
}

// MsgDeleteRequest is the body of STREAM.MSG.DELETE.
type MsgDeleteRequest struct {
	Seq     uint64 `json:"seq"`
	NoErase bool   `json:"no_erase,omitempty"`
}

// MessageUnavailable describes the error of a STREAM.MSG.GET that may succeed later.
const MessageUnavailable = "the message cannot be read from disk"

// MsgGetRequest is the body of STREAM.MSG.GET and DIRECT.GET.
type MsgGetRequest struct {
	Seq       uint64     `json:"seq,omitempty"`
	LastFor   string     `json:"last_by_subj,omitempty"`
	NextFor   string     `json:"next_by_subj,omitempty"`
	Batch     int        `json:"batch,omitempty"`
	MaxBytes  int        `json:"max_bytes,omitempty"`
	StartTime *time.Time `json:"start_time,omitempty"`
	MultiLast []string   `json:"multi_last,omitempty"`
	UpToSeq   uint64     `json:"up_to_seq,omitempty"`
	UpToTime  *time.Time `json:"up_to_time,omitempty"`
	NoHeaders bool       `json:"no_hdr,omitempty"`
}

// StreamSnapshotRequest is the body of STREAM.SNAPSHOT. Sizes are bytes.
type StreamSnapshotRequest struct {
	DeliverSubject string `json:"deliver_subject"`
	NoConsumers    bool   `json:"no_consumers,omitempty"`
	ChunkSize      int    `json:"chunk_size,omitempty"`
	WindowSize     int    `json:"window_size,omitempty"`
	CheckMsgs      bool   `json:"jsck,omitempty"`
}

// StreamRestoreRequest is the body of STREAM.RESTORE.
type StreamRestoreRequest struct {
	Config StreamConfig `json:"config"`
	State  StreamState  `json:"state"`
}

// CreateConsumerRequest is the body of the requests that create consumers.
type CreateConsumerRequest struct {
	Stream   string         `json:"stream_name"`
	Config   ConsumerConfig `json:"config"`
	Action   ConsumerAction `json:"action"`
	Pedantic bool           `json:"pedantic,omitempty"` // refuse instead of adjusting
}

// ConsumersRequest is the body of CONSUMER.NAMES and CONSUMER.LIST.
type ConsumersRequest struct{ PagedRequest }

// ConsumerPauseRequest is the body of CONSUMER.PAUSE. A zero or past time ends the pause.
type ConsumerPauseRequest struct {
	PauseUntil time.Time `json:"pause_until"`
}

// ConsumerUnpinRequest is the body of CONSUMER.UNPIN.
type ConsumerUnpinRequest struct {
	Group string `json:"group"`
}

// ConsumerResetRequest is the body of CONSUMER.RESET. Without Seq, the consumer starts behind
// its ack floor.
type ConsumerResetRequest struct {
	Seq uint64 `json:"seq,omitempty"`
}

// StepDownRequest is the body of the LEADER.STEPDOWN requests.
type StepDownRequest struct {
	Placement *Placement `json:"placement,omitempty"`
}

// PeerRequest is the body of the PEER.REMOVE and PEER.EVACUATE requests.
type PeerRequest struct {
	Peer string `json:"peer"` // name or id
}

// ServerRequest is the body of SERVER.REMOVE and SERVER.EVACUATE.
type ServerRequest struct {
	Server string `json:"peer"`
	Peer   string `json:"peer_id,omitempty"` // overrides Server
}

// CordonRequest is the body of SERVER.CORDON.
type CordonRequest struct {
	ServerRequest
	Cordon   bool   `json:"cordon"`
	ServerID string `json:"server_id,omitempty"` // limits the cordon to one process
}

// MetaRescueRequest is the body of META.RESCUE.
type MetaRescueRequest struct {
	QuorumNeeded int `json:"quorum_needed"`
}

// StreamMoveRequest is the body of ACCOUNT.STREAM.MOVE.
type StreamMoveRequest struct {
	Server  string   `json:"server,omitempty"`
	Cluster string   `json:"cluster,omitempty"`
	Domain  string   `json:"domain,omitempty"`
	Tags    []string `json:"tags,omitempty"`
}

// The answers. An embedded pointer that is nil leaves out all members of its type: so do
// answers with an error. Lists must not be nil, because JSON would say null, except where the
// comment says otherwise.
type (
	AccountInfoResponse struct {
		Response
		*AccountInfo
	}
	StreamCreateResponse struct {
		Response
		*StreamInfo
		DidCreate bool `json:"did_create,omitempty"`
	}
	// StreamUpdateResponse also answers STREAM.CANCEL_MOVE, with a type of its own.
	StreamUpdateResponse struct {
		Response
		*StreamInfo
	}
	StreamInfoResponse struct {
		Response
		Paged // of the subjects
		*StreamInfo
	}
	// StreamNamesResponse has a nil list if there is no name.
	StreamNamesResponse struct {
		Response
		Paged
		Streams []string `json:"streams"`
	}
	StreamListResponse struct {
		Response
		Paged
		Streams []*StreamInfo     `json:"streams"`
		Missing []string          `json:"missing,omitempty"`
		Offline map[string]string `json:"offline,omitempty"` // reason by name
	}
	StreamPurgeResponse struct {
		Response
		Success bool   `json:"success,omitempty"`
		Purged  uint64 `json:"purged"`
	}
	// SuccessResponse answers the requests that delete, remove or make step down.
	SuccessResponse struct {
		Response
		Success bool `json:"success,omitempty"`
	}
	MsgGetResponse struct {
		Response
		Message *StoredMsg `json:"message,omitempty"`
	}
	StreamSnapshotResponse struct {
		Response
		Config *StreamConfig `json:"config,omitempty"`
		State  *StreamState  `json:"state,omitempty"`
	}
	StreamRestoreResponse struct {
		Response
		DeliverSubject string `json:"deliver_subject"`
	}
	// ConsumerInfoResponse also answers the requests that create consumers.
	ConsumerInfoResponse struct {
		Response
		*ConsumerInfo
	}
	ConsumerNamesResponse struct {
		Response
		Paged
		Consumers []string `json:"consumers"`
	}
	ConsumerListResponse struct {
		Response
		Paged
		Consumers []*ConsumerInfo   `json:"consumers"`
		Missing   []string          `json:"missing,omitempty"`
		Offline   map[string]string `json:"offline,omitempty"` // reason by name
	}
	ConsumerPauseResponse struct {
		Response
		Paused         bool          `json:"paused"`
		PauseUntil     time.Time     `json:"pause_until"`
		PauseRemaining time.Duration `json:"pause_remaining,omitempty"`
	}
	ConsumerResetResponse struct {
		Response
		*ConsumerInfo
		ResetSeq uint64 `json:"reset_seq"`
	}
	AccountPurgeResponse struct {
		Response
		Initiated bool `json:"initiated,omitempty"`
	}
	MetaRescueResponse struct {
		Response
		Server     string `json:"server"`
		ServerID   string `json:"server_id"`
		PrevQuorum int    `json:"prev_quorum,omitempty"`
		NewQuorum  int    `json:"new_quorum,omitempty"`
	}
)
