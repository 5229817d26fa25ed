# shellcheck shell=bash disable=SC2034
# What `build` and `test` share. tools/release sets the HIGHWATER_ variables.

package=$(cd "$(dirname "$0")" && pwd)
artifact=highwater-junit-$HIGHWATER_VERSION
artifact_directory=highwater/highwater-junit/$HIGHWATER_VERSION

# The platform as os-maven-plugin names it.
classifier=${HIGHWATER_PLATFORM/macos/osx}
classifier=${classifier/aarch64/aarch_64}

# These JVMs live for seconds, so the optimizing compiler would only cost time.
JVM_OPTIONS='-XX:+UseSerialGC -XX:TieredStopAtLevel=1'

maven() { MAVEN_OPTS="$JVM_OPTIONS ${MAVEN_OPTS:-}" mvn --batch-mode --no-transfer-progress "$@"; }
