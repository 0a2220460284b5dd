import asyncio
import os

from channels_redis.core import RedisChannelLayer
from channels_redis.pubsub import RedisPubSubChannelLayer


async def send_to_group(layer):
    sender, receiver = (layer(hosts=[os.environ[name]]) for name in ("REDIS_URL", "OTHER_REDIS_URL"))
    channels = [await receiver.new_channel() for _ in range(2)]
    for channel in channels:
        await receiver.group_add("room", channel)
    received = asyncio.gather(*map(receiver.receive, channels))
    # The layer for publish and subscribe does not wait until the server confirms a subscription.
    while not received.done():
        await sender.group_send("room", {"type": "greeting"})
        await asyncio.wait([received], timeout=1)
    assert received.result() == [{"type": "greeting"}] * 2
    await receiver.flush()


def check():
    for layer in RedisChannelLayer, RedisPubSubChannelLayer:
        asyncio.run(send_to_group(layer))
