/** The unit with which systemd runs a node. */
export const UNIT = `[Unit]
Description=Kontiki
Wants=network-online.target
After=network-online.target docker.service containerd.service
# Where its disk is not mounted the directory is empty, and a node without data is a new one.
RequiresMountsFor=/var/lib/kontiki
# With a limit systemd would give up a node that fails five times because the network or another node comes late.
StartLimitIntervalSec=0

[Service]
ExecStart=/usr/bin/kontiki server --data /var/lib/kontiki --config /etc/kontiki/node.yaml
Restart=always
RestartSec=2
# Containers of the process runtime are processes of this unit: they outlive the node, and one that runs out of memory does not end it.
KillMode=process
OOMPolicy=continue
TasksMax=infinity

[Install]
WantedBy=multi-user.target
`;
