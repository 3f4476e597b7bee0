package server

import (
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"os"
	"strconv"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/internal/nativehttp"
)

// refuseWhile answers every request with 503 or Unavailable until wait returns. It closes the client listeners.
func (s *Server) refuseWhile(reason string, wait func() error) error {
	s.front.refuse(reason)
	web := s.newHTTPServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Retry-After", "5")
		if nativehttp.Serves(pathWithoutToken(r)) {
			nativehttp.Refuse(w, r, http.StatusServiceUnavailable, reason)
			return
		}
		// Not refuseDTM: a JSON-RPC client would read its code as a lack of permission.
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusServiceUnavailable)
		_ = json.NewEncoder(w).Encode(map[string]string{"message": reason}) // fails only if the caller has disconnected
	}))
	options := []grpc.ServerOption{grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error { return status.Error(codes.Unavailable, reason) })}
	if s.certs != nil {
		options = append(options, grpc.Creds(credentials.NewTLS(s.certs.Server())))
	}
	rpc := grpc.NewServer(options...)
	var serving sync.WaitGroup
	serving.Go(func() { s.log.Debug("no longer refusing HTTP requests", "err", web.Serve(s.secure(s.listen.http))) })
	serving.Go(func() { s.log.Debug("no longer refusing gRPC calls", "err", rpc.Serve(s.listen.grpc)) })
	defer serving.Wait()
	defer rpc.Stop()
	err := s.writeAddrFile()
	if err == nil {
		err = wait()
	}
	return errors.Join(err, web.Close())
}

// hostAndAdminPort tells an operator where this process runs.
func (s *Server) hostAndAdminPort() string {
	listened := s.cfg.AdminAddr
	if s.listen.admin != nil {
		listened = s.listen.admin.Addr().String()
	}
	address, err := net.ResolveTCPAddr("tcp", listened)
	if err != nil {
		return listened
	}
	if host, err := os.Hostname(); err == nil && (address.IP == nil || address.IP.IsUnspecified()) {
		return net.JoinHostPort(host, strconv.Itoa(address.Port))
	}
	return address.String()
}
