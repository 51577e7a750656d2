/** Sends mail by SMTP, over a connection from egress.ts. */
import { isIP } from 'node:net';
import type { SendMailOptions } from 'nodemailer';
import { tlsTrustOptions, type TlsTrust } from '../trust.ts';
import { type EgressRoute, openEgressConnection } from './egress.ts';

export interface MailServer {
  host: string;
  port: number;
  /** The TLS mode. 'implicit' uses TLS from the start; the other values control STARTTLS. */
  tls: 'implicit' | 'required' | 'optional' | 'never';
  trust?: TlsTrust;
  login?: { user: string; pass: string } | undefined;
  route?: EgressRoute;
  /** The timeout for connecting, and for each response of the server. */
  timeoutMs: number;
}

/** Sends one mail. @throws Error if the server does not accept it. */
export async function sendMail(server: MailServer, mail: SendMailOptions): Promise<void> {
  const { host, port, tls, trust = {}, login, timeoutMs } = server;
  // The library is loaded only when there is a mail to send.
  const { createTransport } = await import('nodemailer');
  const connection = await openEgressConnection({ host, port }, { ...server.route, timeoutMs });
  const serverName = trust.serverName ?? (isIP(host) === 0 ? host : undefined);
  const transport = createTransport({
    connection,
    host,
    port,
    secure: tls === 'implicit',
    requireTLS: tls === 'required',
    ignoreTLS: tls === 'never',
    tls: tlsTrustOptions({ ...trust, serverName }),
    ...(login && { auth: login }),
    connectionTimeout: timeoutMs,
    greetingTimeout: timeoutMs,
    socketTimeout: timeoutMs,
  });
  try {
    await transport.sendMail(mail);
  } finally {
    transport.close();
    connection.destroy();
  }
}
