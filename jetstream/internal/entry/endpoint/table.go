package endpoint

import (
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/control/meta"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/queues"
)

// Accounts is the API of an account with JetStream.
var Accounts = newTable([]Endpoint{
	{Name: "INFO", By: anyController(meta.AccountInfo),
		Response: "account_info_response", Empty: accountInfo},

	{Name: "STREAM.CREATE", Args: 1, By: metaLeader(meta.CreateStream),
		Changes: true, Parse: call.StreamConfig,
		Response: "stream_create_response", Empty: func(r api.Response) any { return &api.StreamCreateResponse{Response: r} }},
	{Name: "STREAM.UPDATE", Args: 1, By: metaLeader(meta.UpdateStream),
		Changes: true, Parse: call.StreamConfig,
		Response: "stream_update_response", Empty: func(r api.Response) any { return &api.StreamUpdateResponse{Response: r} }},
	{Name: "STREAM.DELETE", Args: 1, By: metaLeader(meta.DeleteStream).orOffline(meta.DeleteOfflineStream),
		Changes: true, Parse: call.NoBody,
		Response: "stream_delete_response", Empty: success},
	{Name: "STREAM.RESTORE", Args: 1, By: metaLeader(meta.RestoreStream),
		Changes: true, Parse: call.Required[api.StreamRestoreRequest],
		Response: "stream_restore_response", Empty: func(r api.Response) any { return &api.StreamRestoreResponse{Response: r} }},
	{Name: "STREAM.NAMES", By: anyController(meta.StreamNames),
		Reads: true, Parse: call.Optional[api.StreamNamesRequest],
		Response: "stream_names_response", Empty: func(r api.Response) any { return &api.StreamNamesResponse{Response: r} }},
	{Name: "STREAM.LIST", By: metaLeader(meta.ListStreams),
		Parse:    call.Optional[api.StreamListRequest],
		Response: "stream_list_response", Empty: func(r api.Response) any {
			return &api.StreamListResponse{Response: r, Streams: []*api.StreamInfo{}}
		}},
	{Name: "STREAM.INFO", Args: 1, By: streamLeader(leader.StreamInfo),
		Reads: true, Parse: call.Optional[api.StreamInfoRequest],
		Response: "stream_info_response", Empty: func(r api.Response) any { return &api.StreamInfoResponse{Response: r} }},
	{Name: "STREAM.PURGE", Args: 1, By: streamLeader(leader.PurgeStream),
		Changes: true, Parse: call.OptionalValid[api.StreamPurgeRequest],
		Response: "stream_purge_response", Empty: func(r api.Response) any { return &api.StreamPurgeResponse{Response: r} }},
	{Name: "STREAM.SNAPSHOT", Args: 1, By: streamLeader(leader.SnapshotStream),
		Parse:    call.AnyBody,
		Response: "stream_snapshot_response", Empty: func(r api.Response) any { return &api.StreamSnapshotResponse{Response: r} }},
	{Name: "STREAM.MSG.DELETE", Args: 1, By: streamLeader(leader.DeleteMessage),
		Changes: true, Parse: leader.OrDeadLetters[queues.RemoveRequest](call.Required[api.MsgDeleteRequest]),
		Response: "stream_msg_delete_response", Empty: success},
	{Name: "STREAM.MSG.GET", Args: 1, By: streamLeader(leader.GetMessage),
		Reads: true, Get: true, Quiet: true, Parse: leader.OrDeadLetters[queues.ListRequest](call.RequiredValid[api.MsgGetRequest]),
		Response: "stream_msg_get_response", Empty: func(r api.Response) any { return &api.MsgGetResponse{Response: r} }},

	{Name: "CONSUMER.CREATE", Args: 2, More: true, Fewer: true, By: metaLeader(meta.CreateConsumer),
		Changes: true, AnyLevel: true,
		Response: "consumer_create_response", Empty: consumerInfo},
	{Name: "CONSUMER.DURABLE.CREATE", Args: 2, By: metaLeader(meta.CreateConsumer),
		Changes: true, AnyLevel: true,
		Response: "consumer_create_response", Empty: consumerInfo},
	{Name: "CONSUMER.DELETE", Args: 2, By: streamLeader(leader.DeleteConsumer).orOffline(meta.DeleteOfflineConsumer),
		Changes: true, Parse: call.NoBody,
		Response: "consumer_delete_response", Empty: success},
	{Name: "CONSUMER.NAMES", Args: 1, By: streamLeader(leader.ConsumerNames).orOffline(meta.OfflineConsumerNames),
		Reads: true, Parse: call.Optional[api.ConsumersRequest],
		Response: "consumer_names_response", Empty: func(r api.Response) any {
			return &api.ConsumerNamesResponse{Response: r, Consumers: []string{}}
		}},
	{Name: "CONSUMER.LIST", Args: 1, By: streamLeader(leader.ListConsumers).orOffline(meta.ListOfflineConsumers),
		Reads: true, Counts: true, Parse: call.Optional[api.ConsumersRequest],
		Response: "consumer_list_response", Empty: func(r api.Response) any {
			return &api.ConsumerListResponse{Response: r, Consumers: []*api.ConsumerInfo{}}
		}},
	{Name: "CONSUMER.INFO", Args: 2, By: streamLeader(leader.ConsumerInfo),
		Reads: true, Parse: call.NoBody,
		Response: "consumer_info_response", Empty: consumerInfo},
	{Name: "CONSUMER.PAUSE", Args: 2, By: streamLeader(leader.PauseConsumer),
		Changes: true, Parse: call.Optional[api.ConsumerPauseRequest],
		Response: "consumer_pause_response", Empty: func(r api.Response) any { return &api.ConsumerPauseResponse{Response: r} }},
	{Name: "CONSUMER.UNPIN", Args: 2, By: streamLeader(leader.UnpinConsumer),
		Parse:    call.Unpin,
		Response: "consumer_unpin_response", Empty: plain},
	{Name: "CONSUMER.RESET", Args: 2, By: streamLeader(leader.ResetConsumer),
		Changes: true, Mute: true,
		Response: "consumer_reset_response", Empty: func(r api.Response) any { return &api.ConsumerResetResponse{Response: r} }},
	{Name: "CONSUMER.REDRIVE", Args: 2, By: streamLeader(leader.Redrive), Kind: call.Kind{
		Changes:  true,
		Response: "consumer_redrive_response", Empty: func(r api.Response) any { return &r }, // counts of 0 would mean "done"
	}},

	stepDown("STREAM.LEADER.STEPDOWN", 1, "stream_leader_stepdown_response"),
	needsCluster("STREAM.PEER.REMOVE", 1, "stream_remove_peer_response"),
	needsCluster("STREAM.PEER.EVACUATE", 1, "stream_evacuate_peer_response"),
	needsCluster("STREAM.CANCEL_MOVE", 1, "stream_cancel_move_response"),
	stepDown("CONSUMER.LEADER.STEPDOWN", 2, "consumer_leader_stepdown_response"),
	needsCluster("CONSUMER.PEER.REMOVE", 2, "consumer_remove_peer_response"),
	needsCluster("CONSUMER.PEER.EVACUATE", 2, "consumer_evacuate_peer_response"),
})

// System is the API of the system account, which has no streams. A server without a cluster does not
// answer the requests about a cluster. SystemDefault takes all other subjects.
var System = newTable([]Endpoint{
	{Name: "INFO", By: refuses(api.ErrNotEnabledForAccount),
		Response: "account_info_response", Empty: accountInfo},
	{Name: "ACCOUNT.PURGE", More: true, By: metaLeaderForOperators(meta.PurgeAccount),
		System: true, AnyLevel: true, Changes: true,
		Response: "account_purge_response", Empty: func(r api.Response) any { return &api.AccountPurgeResponse{Response: r} }},

	{Name: "ACCOUNT", More: true, By: ignores},
	{Name: "META.LEADER.STEPDOWN", More: true, By: ignores},
	{Name: "META.RESCUE", More: true, By: ignores},
	{Name: "SERVER.REMOVE", More: true, By: ignores},
	{Name: "SERVER.EVACUATE", More: true, By: ignores},
})

// SystemDefault stands for the requests of the system account that need streams.
var SystemDefault = &Endpoint{By: refuses(api.ErrNotEnabledForAccount),
	Response: "system_response", Empty: plain}

// needsCluster declares an endpoint that a server without a cluster refuses.
func needsCluster(name string, args int, response string) Endpoint {
	return Endpoint{Name: name, Args: args, By: refuses(api.ErrClusterRequired), Response: response, Empty: success}
}

func stepDown(name string, args int, response string) Endpoint {
	e := needsCluster(name, args, response)
	e.Kind.Urgent = true
	return e
}

// These are the empty responses that several endpoints share.

func plain(r api.Response) any        { return &r }
func success(r api.Response) any      { return &api.SuccessResponse{Response: r} }
func accountInfo(r api.Response) any  { return &api.AccountInfoResponse{Response: r} }
func consumerInfo(r api.Response) any { return &api.ConsumerInfoResponse{Response: r} }
