package endpoint

import (
	"maps"
	"slices"
	"strings"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/control/meta"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/state/call"
)

// Cluster is Accounts for a member of a cluster.
var Cluster = Accounts.answeredBy(map[string]Answerer{
	"STREAM.LIST": {Role: AllLeaders},

	"CONSUMER.CREATE":         createConsumer,
	"CONSUMER.DURABLE.CREATE": createConsumer,

	"STREAM.LEADER.STEPDOWN":   streamLeader(leader.StepDown),
	"CONSUMER.LEADER.STEPDOWN": streamLeader(leader.StepDown),
}).with(
	peerEndpoint("STREAM.PEER.REMOVE", meta.RemovePeer), peerEndpoint("STREAM.PEER.EVACUATE", meta.EvacuatePeer),
	peerEndpoint("CONSUMER.PEER.REMOVE", meta.EvacuatePeer), peerEndpoint("CONSUMER.PEER.EVACUATE", meta.EvacuatePeer),
	Endpoint{Name: "STREAM.RESCUE", Args: 1, By: metaLeader(meta.RescueStream),
		Changes: true, Parse: call.Optional[meta.RescueRequest], Response: "stream_rescue_response", Empty: success},
	Endpoint{Name: "STREAM.CANCEL_MOVE", Args: 1, By: metaLeader(meta.CancelMove),
		Changes: true, Response: "stream_cancel_move_response", Empty: streamUpdate},
)

// peerEndpoint declares a request that takes a stream off one server.
func peerEndpoint(name string, h func(*meta.Account, *meta.Request)) Endpoint {
	e := *Accounts[name]
	e.By = metaLeader(h)
	e.Changes = true
	e.Parse = call.Required[api.PeerRequest]
	return e
}

func streamUpdate(r api.Response) any { return &api.StreamUpdateResponse{Response: r} }

// createConsumer leaves the errors for an unknown stream to the controller, so that they come in the usual order.
var createConsumer = Answerer{Role: StreamLeader, Leader: leader.CreateConsumer, Meta: meta.Handlers{Account: meta.CreateConsumer}}

// ClusterSystem is System for a member of a cluster.
var ClusterSystem = newTable([]Endpoint{
	*System["INFO"],
	{Name: "ACCOUNT.PURGE", Args: 1, By: System["ACCOUNT.PURGE"].By, Kind: System["ACCOUNT.PURGE"].Kind},
	{Name: "META.LEADER.STEPDOWN", By: metaLeaderForOperators(meta.StepDown),
		System: true, Parse: call.Optional[api.StepDownRequest],
		Response: "meta_leader_stepdown_response", Empty: success},

	{Name: "ACCOUNT.STREAM.MOVE", Args: 2, By: metaLeaderForOperators(meta.MoveStream),
		System: true, Parse: call.JSON[api.StreamMoveRequest], Response: "stream_update_response", Empty: streamUpdate},
	{Name: "ACCOUNT.STREAM.CANCEL_MOVE", Args: 2, By: metaLeaderForOperators(meta.CancelStreamMove),
		System: true, Response: "stream_cancel_move_response", Empty: streamUpdate},
	{Name: "META.RESCUE", By: everyServer(meta.RescueMeta),
		System: true, Parse: call.Required[api.MetaRescueRequest], Response: "meta_rescue_response", Empty: plain},
	{Name: "SERVER.UNASSIGNED.LIST", By: everyServer(meta.ListUnassigned),
		System: true, Response: "server_unassigned_list_response", Empty: plain},
	{Name: "SERVER.UNASSIGNED.DELETE", By: everyServer(meta.DeleteUnassigned),
		System: true, Parse: call.RequiredValid[meta.UnassignedRequest],
		Response: "server_unassigned_delete_response", Empty: success},
	{Name: "SERVER.REMOVE", By: metaLeaderForOperators(meta.RemoveServer),
		System: true, Parse: call.Required[api.ServerRequest], Response: "meta_server_remove_response", Empty: success},
	{Name: "SERVER.EVACUATE", By: metaLeaderForOperators(meta.EvacuateServer),
		System: true, Parse: call.Required[api.ServerRequest], Response: "meta_server_evacuate_response", Empty: success},
	{Name: "SERVER.CORDON", By: metaLeaderForOperators(meta.CordonServer),
		System: true, Parse: call.Required[api.CordonRequest], Response: "meta_server_cordon_response", Empty: success},
})

// everyServer answers on the controller of each server.
func everyServer(h func(*meta.Controller, *meta.Request)) Answerer {
	return Answerer{Role: AnyController, Everywhere: true, Meta: meta.Handlers{System: h}}
}

// answeredBy returns a copy of the table in which some endpoints have other answerers.
func (t Table) answeredBy(by map[string]Answerer) Table {
	changed := maps.Clone(t)
	for name, answerer := range by {
		e := *t[name]
		e.By = answerer
		changed[name] = &e
	}
	return changed
}

// with returns a copy of the table with further or other endpoints.
func (t Table) with(list ...Endpoint) Table {
	changed := maps.Clone(t)
	maps.Copy(changed, newTable(list))
	return changed
}

// Everywhere returns the subjects of the endpoints that each server answers for itself. They have no arguments.
func (t Table) Everywhere() (list []string) {
	for _, name := range slices.Sorted(maps.Keys(t)) {
		if t[name].By.Everywhere {
			list = append(list, meta.APIPrefix+name)
		}
	}
	return list
}

// Subjects returns patterns that cover all endpoints of the table. They cover neither pull requests nor direct gets.
func (t Table) Subjects() []string {
	list := []string{meta.APIPrefix + "*"}
	for name := range t {
		switch tokens := strings.Split(name, "."); {
		case tokens[0] == "CONSUMER":
			list = append(list, meta.APIPrefix+"CONSUMER."+tokens[1]+".>")
		case len(tokens) > 1:
			list = append(list, meta.APIPrefix+tokens[0]+".>")
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}
