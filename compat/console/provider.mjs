// An OpenID Connect provider for tests, built on the package oidc-provider. Its only argument is a JSON object with the options.
import { generateKeyPairSync, sign } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";

const { library, port, pem, clients, users, path = "", scopes = {}, response = {}, thin = [] } = JSON.parse(process.argv[2]);
const { default: Provider } = await import(library);
const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });

const provider = new Provider(`https://localhost:${port}${path}`, {
  clients,
  jwks: { keys: [privateKey.export({ format: "jwk" })] },
  pkce: { required: () => true },
  claims: { email: ["email", "email_verified"], profile: ["groups"] },
  conformIdTokenClaims: false,
  // The built-in pages load fonts from the internet.
  features: { devInteractions: { enabled: false } },
  interactions: { url: (_, interaction) => `${path}/interaction/${interaction.uid}` },
  renderError: (context, error) => (context.body = error),
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email: `${sub}@example.com`, email_verified: true, groups: ["staff", "ops"] }) }),
});

// `/discoveries` counts the requests for the metadata.
let discoveries = 0;
let requestedScopes = [];
provider.use((context, next) => {
  if (context.path === "/discoveries") return void (context.body = String(discoveries));
  if (context.path === "/.well-known/openid-configuration") discoveries++;
  if (context.path === "/auth") requestedScopes = context.query.scope.split(" ");
  return next();
});

// The login page has one button for each user.
provider.use(async (context, next) => {
  if (!context.path.startsWith("/interaction/")) return next();
  const { params } = await provider.interactionDetails(context.req, context.res);
  const accountId = context.query.user;
  if (!accountId) {
    context.body = `<form>${[...Object.keys(users), "cancel"].map((it) => `<button name=user value=${it}>${it}</button>`).join("")}</form>`;
    return;
  }
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  const result = accountId === "cancel" ? { error: "access_denied" } : { login: { accountId }, consent: { grantId: await grant.save() } };
  context.redirect(await provider.interactionResult(context.req, context.res, result));
});

// A user's entry overrides claims of the ID token and of UserInfo, or removes them with null. With `keep_signature`, the token is not signed
// again, and `user_info` overrides claims of UserInfo only. `scopes` lists the claims that need a scope, `thin` those that only UserInfo has,
// and `response` overrides fields of the token response.
function changed(claims, changes, omitted = []) {
  const withheld = Object.entries(scopes).flatMap(([scope, names]) => (requestedScopes.includes(scope) ? [] : names)).concat(omitted);
  return Object.fromEntries(Object.entries({ ...claims, ...changes }).filter(([name, value]) => value !== null && !withheld.includes(name)));
}
provider.use(async (context, next) => {
  await next();
  const user = context.path === "/me" && users[context.body?.sub];
  if (user) context.body = changed(context.body, { ...user, ...user.user_info });
  if (!context.body?.id_token) return;
  const [header, payload, signature] = context.body.id_token.split(".");
  const claims = JSON.parse(Buffer.from(payload, "base64url"));
  const changes = users[claims.sub];
  if (!changes) return;
  Object.assign(context.body, response);
  const signed = `${header}.${Buffer.from(JSON.stringify(changed(claims, changes, thin))).toString("base64url")}`;
  context.body.id_token = `${signed}.${changes.keep_signature ? signature : sign("sha256", Buffer.from(signed), privateKey).toString("base64url")}`;
});

// The provider serves the paths below that of its issuer.
const callback = provider.callback();
const serve = (request, reply) => callback(Object.assign(request, { originalUrl: request.url, url: request.url.slice(path.length) }), reply);
createServer({ key: readFileSync(pem), cert: readFileSync(pem) }, serve).listen(port, "127.0.0.1", () => console.log("ready"));
process.stdin.on("end", () => process.exit()).resume();
