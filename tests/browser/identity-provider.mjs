// @ts-check
// A real OpenID provider, npm's `oidc-provider`, over HTTPS with its own log-in and consent pages.
// It gives email and groups only in userinfo, and requires PKCE and the client's secret.
import { execFileSync } from 'node:child_process';
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import { join } from 'node:path';
// @ts-expect-error The package has no types.
import Provider from 'oidc-provider';

export const CLIENT = { id: 'conclave-test', secret: 'a secret: with +, % and /' };

/** @typedef {{ authority: string, certificate: string, key: string }} TlsFiles */

/**
 * Creates an authority, and its certificate for `localhost` and 127.0.0.1.
 * @type {(folder: string) => TlsFiles}
 */
export function makeCertificate(folder) {
  /** @type {(name: string, ...more: string[]) => void} */
  const create = (name, ...more) => {
    const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', `${name}.key`];
    const request = ['req', '-x509', '-days', '2', '-subj', `/CN=${name}`, '-out', `${name}.pem`];
    execFileSync('openssl', [...request, ...key, ...more], { cwd: folder, stdio: 'pipe' });
  };
  create('authority');
  create(
    'site',
    ...['-CA', 'authority.pem', '-CAkey', 'authority.key'],
    ...['-addext', 'subjectAltName=DNS:localhost,IP:127.0.0.1', '-addext', 'basicConstraints=CA:FALSE'],
  );
  const [authority, certificate, key] = ['authority.pem', 'site.pem', 'site.key'].map((name) => join(folder, name));
  return { authority, certificate, key };
}

/**
 * Starts the provider. `groups` has the groups of each account.
 * @param {{ port: number, tls: TlsFiles, redirects: string[], groups: Record<string, string[]> }} options
 */
export async function startProvider({ port, tls, redirects, groups }) {
  const issuer = `https://localhost:${port}`;
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  const provider = new Provider(issuer, {
    clients: [{ client_id: CLIENT.id, client_secret: CLIENT.secret, redirect_uris: redirects }],
    claims: { email: ['email', 'email_verified'], groups: ['groups'] },
    cookies: { keys: [randomUUID()] },
    jwks: { keys: [privateKey.export({ format: 'jwk' })] },
    pkce: { required: () => true },
    ttl: { AccessToken: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
    /** @type {(context: unknown, accountId: string) => object} */
    findAccount: (_context, accountId) => ({
      accountId,
      claims: () => ({ sub: accountId, email: `${accountId}@example.com`, email_verified: true, groups: groups[accountId] }),
    }),
  });
  const serve = provider.callback();
  const server = createServer({ cert: readFileSync(tls.certificate), key: readFileSync(tls.key) }, (request, response) => {
    // The provider's pages would load a font from the internet.
    response.setHeader('content-security-policy', "style-src 'unsafe-inline'");
    serve(request, response);
  });
  await once(server.listen(port, '127.0.0.1'), 'listening');
  return {
    issuer,
    stop() {
      server.close();
      server.closeAllConnections();
    },
  };
}

/**
 * Fills in the provider's log-in page, and gives consent.
 * @type {(page: import('playwright-core').Page, account: string) => Promise<void>}
 */
export async function signIn(page, account) {
  await page.locator('input[name="login"]').fill(account);
  await page.locator('input[name="password"]').fill('any password');
  await page.getByRole('button', { name: 'Sign-in' }).click();
  // The dashboard's tab closes itself, possibly before the click has returned.
  await page.getByRole('button', { name: 'Continue' }).click().catch((error) => {
    if (!page.isClosed()) throw error;
  });
}
