#!/usr/bin/env bash
# Runs the tests of rabbit-hole, the Go client of RabbitMQ's management API that the Terraform provider stands on, against a running broker:
#   rabbit-hole.sh AMQP_PORT HTTP_PORT
# The broker listens on 127.0.0.1 and should be a fresh one; guest is its administrator. What is left out, and why:
excluded=(
	# Wants features that RabbitMQ 4 is about to drop.
	'lists deprecated feature flags$'
)
set -euo pipefail

version=v3.5.0
amqp=${1:?usage: rabbit-hole.sh AMQP_PORT HTTP_PORT} http=${2:?usage: rabbit-hole.sh AMQP_PORT HTTP_PORT}
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
cd "$copy"
printf 'module fetch\n\ngo 1.24\n' >go.mod
module=$(go mod download -json "github.com/michaelklishin/rabbit-hole/v3@$version" | sed -n 's/^\t"Dir": "\(.*\)",$/\1/p')
[[ -n $module ]] || {
	echo "rabbit-hole $version cannot be had as a module" >&2
	exit 1
}
cp -r "$module/." "$copy"
chmod -R u+w "$copy" # the module cache is read-only

# The tests name the usual ports. Shovels and upstreams connect to their URIs, so all must name the broker under test.
sed -i -e "s/127\.0\.0\.1:15672/127.0.0.1:$http/; s/@localhost:5672/@127.0.0.1:$amqp/; s/BeEquivalentTo(5672)/BeEquivalentTo($amqp)/" \
	-e "s/HealthCheckPortListener(5672)/HealthCheckPortListener($amqp)/" \
	-e 's/server-name/localhost/g; s/example\.com/localhost/g; s/128\.0\.0\.[17]/localhost/g' \
	-e "s#amqp://\(localhost\|127\.0\.0\.1\)\([/\"]\)#amqp://127.0.0.1:$amqp\2#g" rabbithole_test.go health_checks_test.go

# What the tests expect to find, as bin/ci/before_build.sh of the module makes it.
put() { curl -sSf -u guest:guest -X PUT -H 'content-type: application/json' "http://127.0.0.1:$http/api/$1" -d "$2"; }
put users/policymaker '{"password": "policymaker", "tags": "policymaker"}'
put permissions/%2F/policymaker '{"configure": ".*", "write": ".*", "read": ".*"}'
put vhosts/rabbit%2Fhole '{}'
put permissions/rabbit%2Fhole/guest '{"configure": ".*", "write": ".*", "read": ".*"}'
put cluster-name '{"name": "rabbitmq@localhost"}'

skip=()
for e in "${excluded[@]}"; do skip+=("--ginkgo.skip=$e"); done
GOFLAGS="-mod=mod -trimpath -vet=off" GOWORK=off go test -v -count=1 -timeout 4m . -args --ginkgo.v --ginkgo.no-color "${skip[@]}"
