package api

// Prefix begins the subject of every API request. A dot and the operation follow, such as
// STREAM.INFO.ORDERS.
const Prefix = "$JS.API"

// DomainMapping maps the subject From to the subject To.
type DomainMapping struct{ From, To string }

// DomainMappings returns the subject mappings of an account with JetStream in a domain. Clients use
// the prefix $JS.<domain>.API for that domain. The system account maps $JS.<domain>.API.> to
// $JS.API.> as a whole.
func DomainMappings(domain string) []DomainMapping {
	prefix := "$JS." + domain + ".API."
	mappings := []DomainMapping{{prefix + "INFO", Prefix + ".INFO"}, {prefix + "$KV.>", "$KV.>"}, {prefix + "$OBJ.>", "$OBJ.>"}}
	for _, part := range []string{"STREAM", "CONSUMER", "DIRECT", "META", "SERVER", "ACCOUNT"} {
		mappings = append(mappings, DomainMapping{prefix + part + ".>", Prefix + "." + part + ".>"})
	}
	return mappings
}
