# The filters of jq 1.6 and 1.7 that the library jaq lacks, or defines differently. A definition replaces the library's
# filter of the same name. `_plain` comes from jq.rs.

# Numbers in text have jq's form, such as 2 instead of 2.0.
def tostring: _plain | "\(.)";
def tojson: _plain | @json;
def @text: tostring;
def @json: tojson;
def _described: "\(type) (\(tojson))";

# Paths. Writing below null creates objects and arrays, writing behind the end of an array fills the gap with null, and
# deleting a key keeps the order of the others.
def _make_room($key):
  if $key | isstring then if . == null then {} end
  elif . == null then [] | _make_room($key)
  elif isarray and ($key | isnumber) and $key >= length then . + [range(length; $key + 1) | null]
  end;
def _update_at($path; update):
  if $path == [] then update else _make_room($path[0]) | .[$path[0]] |= _update_at($path[1:]; update) end;
def setpath($path; $value): _update_at($path; $value);
def delpaths($paths):
  def delete_below($paths):
    reduce ($paths | map(select(length > 1)) | group_by(.[0])[]) as $group (.;
      if has($group[0][0]) then .[$group[0][0]] |= delpaths($group | map(.[1:])) end);
  def ends($paths): [$paths[] | select(length == 1)[0]];
  if . == null or $paths == [] then .
  elif $paths | min == [] then null
  elif isobject then
    delete_below($paths) | . as $all | reduce (keys_unsorted - ends($paths))[] as $key ({}; .[$key] = $all[$key])
  elif isarray then
    # An index can be negative or a slice, so it is resolved first.
    keys_unsorted as $indices
    | [$paths[] as $path | $indices[$path[0]] | arrays[], numbers | [.] + $path[1:]] as $resolved
    | delete_below($resolved) | (reduce ends($resolved)[] as $index ($indices; .[$index] = null)) as $kept
    | [($kept[] | values) as $index | .[$index]]
  else error("cannot delete from \(_described)") end;
def del(paths): delpaths([path(paths)]);
def pick(paths): . as $whole | reduce path(paths) as $path (null; setpath($path; $whole | getpath($path)));
def leaf_paths: paths(scalars);

# The operators that rewrite.rs replaces with calls.
def _divide(left; right):
  right as $right | left
  | if isnumber and $right == 0 then error("\(_described) cannot be divided by zero") else . / $right | _plain end;
def _remainder(left; right):
  def whole: if isnumber then if . < 0 then ceil else floor end end;
  (right | whole) as $right | left | whole % $right;
def _assign(paths; $value): [path(paths)] as $paths | reduce $paths[] as $path (.; _update_at($path; $value));
def _update(paths; update):
  # The paths for which `update` has no output are deleted last, so that the indices of the others stay valid.
  [path(paths)] as $paths
  | reduce $paths[] as $path ([., []];
      [first(.[0] | getpath($path) | update)] as $new
      | if $new == [] then .[1] += [$path] else .[0] |= _update_at($path; $new[0]) end)
  | .[1] as $deleted | .[0] | delpaths($deleted);
def _update_add(paths; $value): _update(paths; . + $value);
def _update_subtract(paths; $value): _update(paths; . - $value);
def _update_multiply(paths; $value): _update(paths; . * $value);
def _update_divide(paths; $value): _update(paths; _divide(.; $value));
def _update_remainder(paths; $value): _update(paths; _remainder(.; $value));
def _update_default(paths; $value): _update(paths; . // $value);

# SQL-style operators
def IN(candidates): . as $value | any(candidates; . == $value);
def IN(source; candidates): any(source == candidates; .);
def INDEX(rows; key): [rows | {key: (key | tostring), value: .}] | from_entries;
def INDEX(key): INDEX(.[]; key);
def JOIN($index; rows; key): rows | [., $index[key]];
def JOIN($index; rows; key; joined): JOIN($index; rows; key) | joined;
def JOIN($index; key): [JOIN($index; .[]; key)];

# Streams of [path, leaf] events. An event without a leaf closes an array or object.
def tostream:
  def events($path):
    if (isarray or isobject) and length > 0 then
      keys_unsorted as $keys | ($keys[] as $key | .[$key] | events($path + [$key])), [$path + $keys[-1:]]
    else [$path, .] end;
  events([]);
def fromstream(events):
  foreach events as $event ({};
    if .is_complete then {} end
    | if $event | length == 2 then .value |= setpath($event[0]; $event[1]) end
    | .is_complete = (($event[0] | length) + ($event | length) == 2);
    select(.is_complete) | .value);
def truncate_stream(events): . as $depth | null | events | select(.[0] | length > $depth) | .[0] |= .[$depth:];

# Objects and arrays
def _library_from_entries: from_entries;
def from_entries:
  map({
    key: (.key // .k // .name // .Name // .K // .Key | if isstring | not then tojson end),
    value: (if has("value") then .value elif has("v") then .v else .Value end)
  }) | _library_from_entries;
def with_entries(change): to_entries | map(change) | from_entries;
def _library_reverse: reverse;
def reverse: if isstring then explode | _library_reverse | implode elif . == null then [] else _library_reverse end;
def _library_limit($count; outputs): limit($count; outputs);
def limit($count; outputs): if $count < 0 then outputs else _library_limit($count; outputs) end;
def _library_indices($part): indices($part);
def indices($part): if . != null then _library_indices($part) end;
def index($part): indices($part)[0];
def rindex($part): indices($part)[-1];
def _library_has($key): has($key);
def has($key): . != null and _library_has($key);
def flatten($depth):
  if $depth < 0 then error("flatten depth must not be negative")
  else [.[] | if isarray and $depth > 0 then flatten($depth - 1)[] end] end;
def transpose: [range(map(length) | max // 0) as $index | map(.[$index])];
def scalars_or_empty: select((isarray or isobject | not) or length == 0);
def recurse_down: recurse;

# Strings
def _library_join($separator): join($separator);
def join($separator):
  map(if . == null then "" elif isarray or isobject then error("cannot join \(_described)") else tostring end)
  | _library_join($separator);
def ltrimstr($prefix): if isstring and ($prefix | isstring) and startswith($prefix) then .[$prefix | length:] end;
def rtrimstr($suffix):
  if isstring and ($suffix | isstring) and endswith($suffix) then .[:length - ($suffix | length)] end;

# Regular expressions. The flags can be null, and an array can hold both the expression and its flags.
def _library_test(regex; flags): test(regex; flags);
def _library_match(regex; flags): match(regex; flags);
def _library_capture(regex; flags): capture(regex; flags);
def test(regex; flags): _library_test(regex; flags // "");
def match(regex; flags):
  _library_match(regex; flags // "") | .captures[] |= {offset, length, string, name};
def capture(regex; flags): _library_capture(regex; flags // "");
def test($regex): if $regex | isarray then test($regex[0]; $regex[1]) else test($regex; null) end;
def match($regex): if $regex | isarray then match($regex[0]; $regex[1]) else match($regex; null) end;
def capture($regex): if $regex | isarray then capture($regex[0]; $regex[1]) else capture($regex; null) end;

# Mathematics
def gamma: lgamma;
def lgamma_r: [lgamma, if tgamma < 0 then -1 else 1 end];

# Formats. Unlike jq, `@csv` puts `'` before a text that a spreadsheet would take for a formula, because labels and names
# come from others.
def _table_row(quoted; $separator):
  def field:
    if isstring then quoted elif isarray or isobject then error("\(_described) is not valid in a row") end;
  if isarray then map(field) | join($separator) else error("\(_described) is no row: only an array is one") end;
def _replace($old; $new): split($old) | _library_join($new);
def @csv:
  def no_formula: if any(startswith("=", "+", "-", "@", "\t", "\r"); .) then "'" + . end;
  _table_row("\"" + (no_formula | _replace("\""; "\"\"")) + "\""; ",");
def @tsv: _table_row(_replace("\\"; "\\\\") | _replace("\t"; "\\t") | _replace("\n"; "\\n") | _replace("\r"; "\\r"); "\t");
def format($name):
  if $name == "text" then @text elif $name == "json" then @json elif $name == "csv" then @csv
  elif $name == "tsv" then @tsv elif $name == "html" then @html elif $name == "uri" then @uri elif $name == "sh" then @sh
  elif $name == "base64" then @base64 elif $name == "base64d" then @base64d
  else error("\($name) is not a valid format") end;

# The response is the only input.
def input: error("No more inputs");
def inputs: empty;
def input_filename: "<stdin>";
