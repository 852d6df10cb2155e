package assembly

import (
	"peregrine/account"
	"peregrine/internal/config"
	"peregrine/server"
)

// clusterOptions converts the block cluster. It returns nil if there is none.
func clusterOptions(o *config.Options) (*server.ClusterOptions, error) {
	c := o.Cluster
	if c == nil {
		return nil, nil
	}
	out := &server.ClusterOptions{
		Name: c.Name, Host: c.Host, Port: c.Port, Routes: c.Routes, Advertise: c.Advertise, NoAdvertise: c.NoAdvertise,
		ConnectRetries: c.ConnectRetries, ConnectBackoff: c.ConnectBackoff, PoolSize: c.PoolSize, Accounts: c.Accounts,
		PingInterval: c.PingInterval, MaxPingsOut: c.MaxPingsOut, WriteDeadline: c.WriteDeadline, CloseSlow: c.WriteTimeout.String() == "close",
	}
	switch mode := c.Compression.Mode; mode {
	case "":
		out.Compression = config.CompressionAccept
	case config.CompressionNotSupported:
	default:
		out.Compression = mode
		out.Thresholds = c.Compression.Thresholds
	}
	if a := c.Authorization; a != nil {
		out.User = a.User
		out.Password = a.Password
		out.AuthTimeout = a.Timeout
	}
	if p := permissions(c.Permissions, make(map[*config.Permissions]*account.Permissions)); p != nil {
		out.Import, out.Export = p.Publish, p.Subscribe
	}
	var err error
	out.TLS, err = linkTLS(c.TLS, c.Routes)
	return out, err
}
