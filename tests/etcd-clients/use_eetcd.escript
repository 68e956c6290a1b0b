#!/usr/bin/env escript
%% Uses the parts of eetcd that rely on the exact form of etcd's answers. A failed match fails the run.

main([Endpoint]) ->
    {ok, _} = application:ensure_all_started(eetcd),
    {ok, _} = eetcd:open(store, [Endpoint]),
    {error, {grpc_error, #{'grpc-message' := <<"etcdserver: requested lease not found">>}}} =
        eetcd_lease:revoke(store, 42),
    watches(),
    election(),
    {ok, #{key := Key}} = eetcd_lock:lock(store, <<"job">>, lease()),
    {ok, _} = eetcd_lock:unlock(store, Key),
    io:format("ok: error texts, watches, an election and a lock~n").

watches() ->
    Request = eetcd_watch:with_key(eetcd_watch:new(), "w"),
    {ok, One, _} = eetcd_watch:watch(store, Request),
    {ok, Two, _} = eetcd_watch:watch(store, Request, One),
    Values = [<<"small">>, binary:copy(<<"x">>, 50000), <<"last">>],
    [{ok, _} = eetcd_kv:put(store, "w", Value) || Value <- Values],
    Twice = lists:sort(Values ++ Values),
    Twice = lists:sort(values(Two, 6)),
    {ok, Past, _} = eetcd_watch:watch(store, eetcd_watch:with_start_revision(Request, 1)),
    Values = values(Past, 3).

values(_, 0) -> [];
values(Watch, Missing) ->
    case eetcd_watch:watch_stream(Watch, message(Watch)) of
        {more, Next} -> values(Next, Missing);
        {ok, Next, #{events := Events}} ->
            [Value || #{kv := #{value := Value}} <- Events] ++ values(Next, Missing - length(Events))
    end.

election() ->
    {ok, #{leader := election_no_leader}} = eetcd_election:observe(store, <<"empty">>, 1000),
    {ok, Campaign} = eetcd_election:campaign_request(store, <<"e">>, lease(), <<"0">>),
    {ok, #{campaign := Leader}} = eetcd_election:campaign_response(Campaign, message(Campaign)),
    {ok, #{leader := #{value := <<"0">>}} = Observer} = eetcd_election:observe(store, <<"e">>, 10000),
    Values = lists:sort([integer_to_binary(N) || N <- lists:seq(1, 50)]),
    [spawn_link(fun() -> {ok, _} = eetcd_election:proclaim(store, Leader, Value) end) || Value <- Values],
    Values = lists:sort([observed(Observer) || _ <- Values]),
    {ok, _} = eetcd_election:resign(store, Leader).

observed(Observer) ->
    {ok, #{leader := #{value := Value}}} = eetcd_election:observe_stream(Observer, message(Observer)),
    Value.

lease() ->
    {ok, #{'ID' := Id}} = eetcd_lease:grant(store, 300),
    Id.

message(#{stream_ref := Stream}) ->
    receive Message when element(3, Message) =:= Stream -> Message
    after 10000 -> error(no_message)
    end.
