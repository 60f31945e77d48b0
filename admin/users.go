package admin

import (
	"context"
	"encoding/base64"
	"errors"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// userService implements adminv1.UserServiceServer.
type userService struct {
	adminv1.UnsafeUserServiceServer
	broker *cluster.Broker
	peers  *peers
}

func (svc *userService) ListUsers(_ context.Context, r *adminv1.ListUsersRequest) (*adminv1.ListUsersResponse, error) {
	match := func(f *filter, m *meta.User) bool { return f.match(m.Name) }
	key := func(m *meta.User) string { return keyOf(m.Name) }
	list, next, total, err := takeMatching(r, svc.broker.State().Users(), match, key, userOf)
	return &adminv1.ListUsersResponse{Users: list, NextPageToken: next, TotalSize: total}, err
}

func userOf(u *meta.User) *adminv1.User {
	return &adminv1.User{Name: text(u.Name), Tags: texts(u.Tags), HasPassword: len(u.PasswordHash) > 0, HashAlgorithm: u.HashAlgorithm,
		Owner: text(u.ManagedBy)}
}

func (svc *userService) GetUser(ctx context.Context, r *adminv1.GetUserRequest) (*adminv1.GetUserResponse, error) {
	u := svc.broker.State().User(r.GetName())
	if u == nil {
		return nil, toStatus(&meta.NameError{Err: meta.ErrNoUser, Name: r.GetName()})
	}
	out := &adminv1.GetUserResponse{User: userOf(u)}
	if !r.GetWithLogins() {
		return out, nil
	}
	for _, l := range svc.broker.RecentLogins(u.Name) {
		out.Logins = append(out.Logins, &adminv1.RecentLogin{Address: text(l.Host), Protocol: l.Protocol, Node: ownName(svc.broker),
			Count: l.Count, First: timeOf(l.First.UnixMilli()), Last: timeOf(l.Last.UnixMilli())})
	}
	if !fromPeer(ctx) {
		var answers []*adminv1.GetUserResponse
		answers, out.UnreachableNodes = askPeers(ctx, svc.peers, adminv1.NewUserServiceClient, adminv1.UserServiceClient.GetUser, r)
		for _, one := range answers {
			out.Logins = append(out.Logins, one.GetLogins()...)
		}
	}
	slices.SortStableFunc(out.Logins, func(a, b *adminv1.RecentLogin) int { return b.GetLast().AsTime().Compare(a.GetLast().AsTime()) })
	return out, nil
}

func (svc *userService) GetCurrentUser(ctx context.Context, _ *adminv1.GetCurrentUserRequest) (*adminv1.GetCurrentUserResponse, error) {
	c := callerOf(ctx)
	out := &adminv1.GetCurrentUserResponse{CommandLinesAdopted: new(svc.broker.Adopted(upgrade.CommandLines))}
	switch {
	case c.local || c.node != "":
		out.User, out.Local = &adminv1.User{Tags: []string{string(administrator)}}, true
	case c.user.External():
		out.User = &adminv1.User{Name: text(c.user.Name), Tags: texts(c.user.Tags)}
	default:
		u := c.user.Stored()
		if u == nil {
			return nil, status.Errorf(codes.Unauthenticated, "user '%s' was deleted", c.user.Name)
		}
		out.User = userOf(u)
	}
	return out, nil
}

func secretOf(s *adminv1.Secret) (out cluster.Secret, err error) {
	switch k := s.GetSecret().(type) {
	case *adminv1.Secret_Password:
		if k.Password == "" {
			return out, violation("secret.password", "want at least one character; leave secret out for a user who cannot log in with a password")
		}
		out.Password, out.Algorithm = k.Password, s.GetHashAlgorithm()
	case *adminv1.Secret_PasswordHash:
		out.Algorithm = s.GetHashAlgorithm()
		if out.Hash, err = base64.StdEncoding.DecodeString(k.PasswordHash); err != nil {
			return out, violation("secret.password_hash", "want base64; %v", err)
		}
	}
	return out, nil
}

func (svc *userService) PutUser(ctx context.Context, r *adminv1.PutUserRequest) (*adminv1.PutUserResponse, error) {
	secret, err := secretOf(r.GetSecret())
	if err != nil {
		return nil, err
	}
	if err := putMode(r.GetMode(), svc.broker.State().User(r.GetName()) != nil, "user", r.GetName()); err != nil {
		return nil, err
	}
	created, err := svc.broker.Admin().PutUser(actor(ctx), r.GetName(), secret, r.GetTags())
	return &adminv1.PutUserResponse{Created: created}, toStatus(err)
}

func (svc *userService) DeleteUser(ctx context.Context, r *adminv1.DeleteUserRequest) (*adminv1.DeleteUserResponse, error) {
	if c := callerOf(ctx); c.user.Name != "" && c.user.Key() == r.GetName() {
		return nil, notHere("user '%s' cannot delete himself", c.user.Name)
	}
	return &adminv1.DeleteUserResponse{}, toStatus(svc.broker.Admin().DeleteUser(actor(ctx), r.GetName()))
}

func (svc *userService) SetPassword(ctx context.Context, r *adminv1.SetPasswordRequest) (*adminv1.SetPasswordResponse, error) {
	secret, err := secretOf(r.GetSecret())
	if err != nil {
		return nil, err
	}
	return &adminv1.SetPasswordResponse{}, toStatus(svc.broker.Admin().SetUserSecret(actor(ctx), r.GetName(), secret))
}

func (svc *userService) SetUserTags(ctx context.Context, r *adminv1.SetUserTagsRequest) (*adminv1.SetUserTagsResponse, error) {
	return &adminv1.SetUserTagsResponse{}, toStatus(svc.broker.Admin().SetUserTags(actor(ctx), r.GetName(), r.GetTags()))
}

func (svc *userService) CheckPassword(ctx context.Context, r *adminv1.CheckPasswordRequest) (*adminv1.CheckPasswordResponse, error) {
	_, err := svc.broker.Login(ctx, auth.Credentials{Name: r.GetName(), Password: r.GetPassword(), Address: callerOf(ctx).from(), Loopback: true})
	if errors.Is(err, auth.ErrLoginDelayed) {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return &adminv1.CheckPasswordResponse{Valid: err == nil}, nil
}
