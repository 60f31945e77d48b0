#!/usr/bin/env bash
# Builds the applications of this folder in DIR, unless it has them already. It needs Maven, a JDK,
# npm and Python's venv.
#
#   test/staging/apps/install.sh DIR
set -euo pipefail
here=$(dirname "$(realpath "$0")")
flow=$here/../../clients/apps/Flow.java
export JAVA_TOOL_OPTIONS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"

mkdir -p "${1:?give a directory}"
cd "$1"
exec 9>lock
flock 9
cp -ru "$here/." "$flow" .
digest=$(cat install.sh package-lock.json requirements.txt pom.xml ./*.java | sha256sum)
[[ -e digest && $(<digest) == "$digest" ]] && exit

npm ci --no-audit --no-fund --loglevel=error
[[ -e python/bin/pip ]] || python3 -m venv python
python/bin/pip install -q --disable-pip-version-check -r requirements.txt
rm -rf lib
mvn -B -q org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies -DoutputDirectory=lib
javac -cp 'lib/*' -d classes ./*.java
echo "$digest" >digest
