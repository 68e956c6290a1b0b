// Runs nginx with a configuration of `docs/proxies.md` in front of some nodes.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { eventually } from './node.mjs';
import { freePort } from './ports.mjs';

const MANUAL = readFileSync(new URL('../../docs/proxies.md', import.meta.url), 'utf8');
const [AT_ROOT, LOCATION] = [...MANUAL.matchAll(/```nginx\n(.*?)```/gs)].map(([, text]) => text);

/**
 * How nginx terminates TLS for secured nodes. Every log-in starts on `loginFrom`, and ends on `loginTo`.
 * @typedef {object} SecuredProxy
 * @property {number} port
 * @property {string} authority
 * @property {string} certificate
 * @property {string} key
 * @property {string} nodesAuthority
 * @property {{ port: number }} loginFrom
 * @property {{ port: number }} loginTo
 */

/** Adds TLS on both sides to a configuration with the manual's path. */
function withTls(server, { certificate, key, nodesAuthority, loginFrom, loginTo }) {
  const login = `location = /conclave/api/login { proxy_pass https://$login_node/api/login; proxy_set_header Host $http_host; proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for; }`;
  return `
    ssl_certificate ${certificate}; ssl_certificate_key ${key};
    proxy_ssl_verify on; proxy_ssl_trusted_certificate ${nodesAuthority}; proxy_ssl_name conclave.internal;
    map $request_method $login_node { POST 127.0.0.1:${loginTo.port}; default 127.0.0.1:${loginFrom.port}; }
    ${server.replaceAll('http://', 'https://').replace(/(listen \S+);/, (_, listen) => `${listen} ssl; ${login}`)}`;
}

async function isReady(url, secured) {
  if (!secured) return (await fetch(`${url}/readyz`)).ok;
  const [response] = await once(get(`${url}/readyz`, { ca: readFileSync(secured.authority) }), 'response');
  return response.resume().statusCode === 200;
}

/** Starts nginx for three nodes, at `/` or under the manual's path. Returns its `url` and `stop`.
 * With `streamsTo`, that node gets all event streams.
 * @param {{ port: number }[]} nodes
 * @param {{ isUnderPath: boolean, streamsTo?: { port: number }, secured?: SecuredProxy }} options */
export async function startNginx(nodes, { isUnderPath, streamsTo, secured }) {
  const [port, folder] = [secured?.port ?? (await freePort()), mkdtempSync(join(tmpdir(), 'conclave-nginx-'))];
  // As root, nginx runs its workers as another user.
  chmodSync(folder, 0o755);
  const streams = streamsTo ? `location /api/events { proxy_pass http://127.0.0.1:${streamsTo.port}; proxy_set_header Host $http_host; proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for; }` : '';
  const server = (isUnderPath ? AT_ROOT.replace(/location \/ \{.*?\}.*?\}/s, () => LOCATION) : AT_ROOT)
    .replace(/:1100(\d)/g, (_, at) => `:${nodes[at].port}`)
    .replace('location / {', (own) => `${streams} ${own}`)
    .replace(':8080', `:${port}`);
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`);
  // A user namespace has no other user than root.
  const user = secured && process.getuid() === 0 ? 'user root; master_process off;' : '';
  const whole = `${user} daemon off; pid pid; events {} http { access_log off; ${temporary.join(' ')} ${secured ? withTls(server, secured) : server} }`;
  writeFileSync(join(folder, 'nginx.conf'), whole);
  const env = { ...process.env, PATH: `${process.env.PATH}:/usr/sbin` };
  const child = spawn('nginx', ['-p', folder, '-e', 'error.log', '-c', 'nginx.conf'], { env, stdio: 'inherit' });
  const ended = once(child, 'exit');
  const url = `${secured ? 'https' : 'http'}://127.0.0.1:${port}${isUnderPath ? '/conclave' : ''}`;
  await eventually('nginx answers', () => isReady(url, secured));
  return {
    url,
    async stop() {
      child.kill();
      await ended;
      rmSync(folder, { recursive: true, force: true });
    },
  };
}
