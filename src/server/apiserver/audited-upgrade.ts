/** Records in the audit log that a request switched to a streaming protocol. */
import type { HttpUpgrade } from '#src/base/ports/http.ts';
import type { RequestAuditRecord } from './audit/audit.ts';

const SWITCHING_PROTOCOLS = 101;

/** Wraps an upgrade so that the protocol switch is recorded in the audit trail. */
export function withUpgradeAudit(upgrade: HttpUpgrade, auditRecord: RequestAuditRecord | undefined): HttpUpgrade {
  if (auditRecord === undefined) return upgrade;
  return {
    request: upgrade.request,
    async acceptWebSocket(protocol) {
      const socket = await upgrade.acceptWebSocket(protocol);
      auditRecord.started(SWITCHING_PROTOCOLS);
      return socket;
    },
    acceptRaw(headers) {
      auditRecord.started(SWITCHING_PROTOCOLS);
      return upgrade.acceptRaw(headers);
    },
    refuse: (status, headers, body) => {
      auditRecord.answered(status, headers['content-type'] ?? '', body);
      upgrade.refuse(status, headers, body);
    },
  };
}
