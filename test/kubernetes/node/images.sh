#!/bin/bash
# images.sh DIR: builds DIR/tool and the stories' images, as DIR/images.tar in the format of 'docker save' and unpacked in DIR/images.
# Needs Go 1.27 or later, jq, and Debian's busybox-static.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
mkdir -p "$1"
cd "$1"
[ images.tar -nt "$here/tool/main.go" ] && [ images.tar -nt "$here/images.sh" ] && exit
CGO_ENABLED=0 GOTOOLCHAIN=local go build -ldflags=-s -o tool "$here/tool/main.go"

umask 022
rm -rf layers images
mkdir -p images layers/{bare/bin,box/{bin,etc,root,run,tmp,var},user/{etc,home/app,data,srv},two/etc}
cd layers
cp ../tool bare/bin/
cp "$(command -v busybox)" box/bin/
chmod 1777 box/tmp
ln -s ../run box/var/run
for name in $(box/bin/busybox --list); do [ -e "box/bin/$name" ] || ln -s busybox "box/bin/$name"; done
printf 'root:x:0:0::/root:/bin/sh\napp:x:1000:1001::/home/app:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n' >box/etc/passwd
printf 'root:x:0:\nwheel:x:10:root\napp:x:1001:\nextra:x:2000:app\nnobody:x:65534:\n' >box/etc/group
echo 1 >box/etc/version
echo 2 >two/etc/version
printf 'echo no first line\n' >box/bin/no-shebang
printf '#!/bin/absent\n' >box/bin/bad-shebang
chmod +x box/bin/*-shebang
echo seed >user/data/seed
chown -R 1000:1001 user/data user/home/app
chmod 750 user/data
for layer in bare box user two; do tar -C $layer --numeric-owner -cf ../images/$layer.tar .; done

cd ../images
image() { # NAME LAYERS CONFIG
  local file=${1/:/-}.json
  for layer in $2; do sha256sum "$layer.tar"; done | jq -Rn --argjson config "$3" --arg arch "$(go env GOARCH)" \
    '{architecture: $arch, os: "linux", created: "2025-01-01T00:00:00Z", config: $config, rootfs: {type: "layers", diff_ids: [inputs | "sha256:" + .[:64]]}}' >"$file"
  jq -n --arg name "stories.test/$1" --arg file "$file" --arg layers "$2" '{Config: $file, RepoTags: [$name], Layers: ($layers | split(" ") | map(. + ".tar"))}'
}
{
  image pause:1 bare '{"Entrypoint": ["/bin/tool", "pause"], "User": "65535:65535"}'
  image bare:1 bare '{}'
  image box:1 'bare box' '{"Env": ["PATH=/bin"], "Cmd": ["sh"]}'
  image box:2 'bare box two' '{"Env": ["PATH=/bin"], "Cmd": ["sh"]}'
  image uid:1 'bare box' '{"Env": ["PATH=/bin"], "User": "1234:2345"}'
  image user:1 'bare box user' '{"Env": ["PATH=/bin", "FROM_IMAGE=image", "BOTH=image"], "User": "app", "WorkingDir": "/srv", "StopSignal": "SIGUSR1",
    "Entrypoint": ["tool", "args", "entry"], "Cmd": ["cmd"], "Volumes": {"/data": {}}, "ExposedPorts": {"80/tcp": {}},
    "Healthcheck": {"Test": ["CMD", "touch", "/tmp/healthcheck-ran"], "Interval": 1000000000}}'
} | jq -s . >manifest.json
tar -cf ../images.new -- *
cd ..
rm -rf layers
mv images.new images.tar
