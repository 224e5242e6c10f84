// Runs npm's oidc-provider for sso.py, and prints its issuer URL.
//   node oidc_provider.mjs DIRECTORY-WITH-NODE_MODULES [REDIRECT-URI [FILE-WITH-CERTIFICATE-AND-KEY]]
// GET /control/rotate replaces the signing key, /control/fail and /control/hang begin an outage,
// and /control/recover ends it. Each returns how often the keys were fetched.

import { generateKeyPairSync } from "node:crypto";
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { pathToFileURL } from "node:url";

const { default: Provider } = await import(
  pathToFileURL(`${process.argv[2]}/node_modules/oidc-provider/lib/index.js`));

const groups = { ada: ["staff", "shop-devs"], ben: ["staff", "billing-devs"], eve: ["guests"] };
const person = {
  redirect_uris: [process.argv[3] ?? "https://logs.example.com/"],
  grant_types: ["authorization_code", "urn:ietf:params:oauth:grant-type:device_code"],
};
let generation = 0;

function makeHandler(issuer) {
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  return new Provider(issuer, {
    jwks: { keys: [{ ...privateKey.export({ format: "jwk" }), kid: `key-${++generation}` }] },
    clients: [
      { ...person, client_id: "lignum", token_endpoint_auth_method: "none" },
      { ...person, client_id: "confidential", client_secret: "s3cret: +%&" },
      { client_id: "robot", client_secret: "robot", grant_types: ["client_credentials"],
        redirect_uris: [], response_types: [] },
    ],
    // By default, these claims are only available from the UserInfo endpoint.
    claims: { profile: ["preferred_username"], email: ["email"], groups: ["groups"] },
    findAccount: (_, id) => ({
      accountId: id,
      claims: () => ({ sub: id, preferred_username: id, groups: groups[id] }),
    }),
    pkce: { required: () => true },
    features: {
      deviceFlow: { enabled: true },
      clientCredentials: { enabled: true },
      resourceIndicators: {
        getResourceServerInfo: () => ({ scope: "", audience: "logs", accessTokenFormat: "jwt" }),
      },
    },
  }).callback();
}

let handler;
let outage = null;
let keyFetches = 0;
const hanging = [];
const pem = process.argv[4] && readFileSync(process.argv[4]);
const server = (pem ? https : http).createServer({ cert: pem, key: pem }, (request, response) => {
  const control = request.url.match(/^\/control\/(\w+)/)?.[1];
  if (control) {
    if (control === "rotate") handler = makeHandler(issuer);
    if (control === "fail" || control === "hang") outage = control;
    if (control === "recover") {
      outage = null;
      for (const held of hanging.splice(0)) held.destroy();
    }
    return response.end(String(keyFetches));
  }
  if (outage === "hang") return hanging.push(response);
  if (outage) return response.writeHead(502).end("Bad Gateway");
  if (request.url === "/jwks") ++keyFetches;
  return handler(request, response);
});
await new Promise((listening) => server.listen(0, "127.0.0.1", listening));
const issuer = `${pem ? "https" : "http"}://127.0.0.1:${server.address().port}`;
handler = makeHandler(issuer);
console.log(`issuer ${issuer}`);
