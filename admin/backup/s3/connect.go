package s3

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/internal/dial"
)

// Scheme begins the address of a folder.
const Scheme = "s3://"

// Open returns the folder at s3://BUCKET/PREFIX. It sends no request. ctx bounds all later ones.
func Open(ctx context.Context, address string) (backup.Folder, error) {
	bucket, prefix, _ := strings.Cut(strings.TrimPrefix(address, Scheme), "/")
	if s3utils.CheckValidBucketName(bucket) != nil || strings.ContainsAny(bucket, ":@") || strings.Contains(prefix, "?") {
		return nil, errors.New("write s3://BUCKET/PREFIX; the server belongs in AWS_ENDPOINT_URL, and the keys in the environment")
	}
	client, err := connect()
	if err != nil {
		return nil, err
	}
	return (&folder{ctx: ctx, client: &store{Core: client}, bucket: bucket}).Sub(path.Clean("/" + prefix)), nil
}

func connect() (*minio.Core, error) {
	s, err := readSettings()
	if err != nil {
		return nil, err
	}
	endpoint, err := url.Parse(s.endpoint)
	if err != nil || endpoint.Scheme != "http" && endpoint.Scheme != "https" || strings.Trim(endpoint.Path, "/") != "" {
		return nil, errors.New("AWS_ENDPOINT_URL, or the profile's endpoint_url, must be https://HOST[:PORT] or http://HOST[:PORT]")
	}
	keys := credentials.NewChainCredentials([]credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}})
	if v, err := keys.GetWithContext(nil); err != nil || v.AccessKeyID == "" || v.SecretAccessKey == "" {
		return nil, errors.New("no keys for object storage: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	secure := endpoint.Scheme == "https"
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	transport.DialContext = dial.With(net.Dialer{Timeout: 30 * time.Second})
	if secure {
		if transport.TLSClientConfig, err = certs.Client(certs.Options{Field: "s3", CA: s.authorities}); err != nil {
			return nil, fmt.Errorf("AWS_CA_BUNDLE: %w", err)
		}
	}
	return minio.NewCore(endpoint.Host, &minio.Options{Creds: keys, Secure: secure, Transport: dial.NewPool(transport, dial.Reads),
		Region: s.region, MaxRetries: libraryAttempts})
}
