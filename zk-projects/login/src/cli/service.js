// The wallet returns with the answer in the fragment. This page sends it, because only a request from this site carries its cookie.
const answer = new URLSearchParams(location.hash.slice(1)).get("answer");
if (answer) {
  history.replaceState(null, "", location.pathname);
  const field = document.getElementById("answer");
  if (field) {
    field.value = answer;
    field.form.submit();
  }
}
