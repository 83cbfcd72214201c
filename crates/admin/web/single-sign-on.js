// Login with OpenID Connect. The tab stores the pending login while it shows the provider's pages.
import { call } from "./api.js";

const PENDING = "zoolog-pending-login";
const redirect_uri = new URL(".", location).href;

/** Navigates to the provider. */
export async function startSignOn() {
  const { url, state, verifier } = await call("oidc/start", { redirect_uri });
  sessionStorage.setItem(PENDING, JSON.stringify({ state, verifier, page: location.hash }));
  location.assign(url);
}

/** Returns the console's token if the provider has just redirected here, and otherwise null. */
export async function finishSignOn() {
  const { state, code, error, error_description } = Object.fromEntries(new URLSearchParams(location.search));
  if (!code && !error) return null;
  const pending = JSON.parse(sessionStorage.getItem(PENDING));
  sessionStorage.removeItem(PENDING);
  history.replaceState(null, "", redirect_uri + (pending?.page ?? ""));
  if (!pending || pending.state !== state) throw new Error("This login was not started in this tab. Log in again.");
  if (error) throw new Error(`The provider rejected the login: ${error_description ?? error}`);
  return (await call("oidc/finish", { code, verifier: pending.verifier, redirect_uri })).token;
}
