// The login form. The credentials are those of a Kafka client.

import {call, keepToken, messageOf} from "./api.js";
import {fill, h, notice} from "./dom.js";

/** @param {string[]} mechanisms @param {() => void} onLogin */
export function loginForm(mechanisms, onLogin) {
  const user = h("input", {name: "user", autocomplete: "username", autocapitalize: "none", required: ""});
  const password = h("input", {name: "password", type: "password", autocomplete: "current-password", required: ""});
  const mechanism = h("select", {name: "mechanism"}, mechanisms.map((name) => h("option", {}, name)));
  const userLabel = h("label", {}, "User", user), secretName = new Text();
  const failure = h("div", {class: "stack", role: "alert"});
  const form = h("form", {class: "card login stack"},
    h("h1", {}, "Log in"),
    h("p", {class: "muted"}, "Use the credentials of a Kafka client. You will see what its ACLs allow."),
    !isSecureContext && notice("warn", "This page does not use HTTPS, so your password is sent unencrypted."),
    userLabel, h("label", {}, secretName, password),
    mechanisms.length > 1 && h("label", {}, "Mechanism", mechanism),
    failure, h("button", {class: "primary"}, "Log in"));

  function showFields() {
    userLabel.hidden = user.disabled = mechanism.value === "OAUTHBEARER";
    secretName.data = user.disabled ? "Access token" : "Password";
  }
  showFields();
  mechanism.addEventListener("change", showFields);
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    try {
      /** @type {{token: string}} */
      const {token} = await call("login", {mechanism: mechanism.value, user: user.value, password: password.value});
      keepToken(token);
      onLogin();
    } catch (error) {
      fill(failure, notice("bad", messageOf(error)));
      password.select();
    }
  });
  return form;
}
