#!/usr/bin/env bash
# Builds the applications of this folder and examples/spring in DIR, and installs Keycloak there.
# It needs Maven, a JDK and npm. ".ci/run apps" calls it and then runs the tests.
#
#   test/clients/apps/install.sh DIR
set -euo pipefail
keycloak=26.7.3
dependency=org.apache.maven.plugins:maven-dependency-plugin:3.11.0
export JAVA_TOOL_OPTIONS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"

mkdir "${1:?give a new directory}"
cp -r "$(dirname "$0")"/{.,../../../examples/spring} "$1"
cd "$1"

npm ci --no-audit --no-fund --loglevel=error

mvn -B -q "$dependency:copy-dependencies" -DoutputDirectory=lib
javac -cp 'lib/*' -d classes ./*.java
# No test has this tag, but Maven fetches what it needs to run tests offline.
mvn -B -q -f spring package -Dgroups=nothing

mvn -B -q "$dependency:copy" "-Dartifact=org.keycloak:keycloak-quarkus-dist:$keycloak:tar.gz" -DoutputDirectory=.
tar -xzf keycloak-*.tar.gz --one-top-level=keycloak --strip-components=1
# Keycloak would look for SSSD on the machine's D-Bus.
DBUS_SYSTEM_BUS_ADDRESS=unix:path=$PWD/no-bus JAVA_OPTS=-Xmx1g keycloak/bin/kc.sh build --db=dev-mem
